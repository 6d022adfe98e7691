"""Finds the drive by DNS-SD as a file manager does, and then keeps listing it on port 80.

usage: drive.py ADDRESS, which is this host's on the LAN. Prints each board that answers.
"""

import http.client
import queue
import sys
import time

from zeroconf import AddressResolverIPv4, IPVersion, ServiceBrowser, Zeroconf

SERVICE = "_webdav._tcp.local."

zeroconf = Zeroconf(interfaces=[sys.argv[1]], ip_version=IPVersion.V4Only)
found = queue.Queue()
ServiceBrowser(zeroconf, SERVICE, handlers=[lambda name, **_: found.put(name)])
info = zeroconf.get_service_info(SERVICE, found.get(timeout=30))
path = info.properties[b"path"].decode()
print(f"found {info.server}:{info.port}{path}", flush=True)

end = time.monotonic() + 60
while time.monotonic() < end:
    resolver = AddressResolverIPv4(info.server)
    resolver.request(zeroconf, 1000)
    for address in resolver.parsed_addresses():
        connection = http.client.HTTPConnection(address, 80, timeout=1)
        try:
            connection.request("PROPFIND", path, headers={"Host": "roundel.local", "Depth": "1"})
            print(f"{connection.getresponse().status} from {address}", flush=True)
        except OSError as error:
            print(f"{address}: {error}", flush=True)
        connection.close()
    time.sleep(0.2)
