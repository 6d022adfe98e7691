"""Browses a media server as Home Assistant does, with async-upnp-client in strict mode.

usage: media.py search | media.py walk LOCATION | media.py browse LOCATION PATH

Prints one line of JSON for each server, object or error.
"""

import asyncio
import base64
import json
import sys
import urllib.request
from typing import Any

from async_upnp_client.aiohttp import AiohttpRequester
from async_upnp_client.client_factory import UpnpFactory
from async_upnp_client.exceptions import UpnpActionError, UpnpError
from async_upnp_client.profiles.dlna import DmsDevice
from async_upnp_client.search import async_search

MEDIA_SERVER = "urn:schemas-upnp-org:device:MediaServer:1"


def show(**members: object) -> None:
    print(json.dumps(members))


async def search() -> None:
    found = set()

    async def on_response(headers: Any) -> None:
        found.add((headers["usn"], headers["location"]))

    await async_search(on_response, timeout=2, search_target=MEDIA_SERVER)
    for usn, location in sorted(found):
        show(usn=usn, location=location)


async def connect(location: str) -> DmsDevice:
    device = await UpnpFactory(AiohttpRequester(timeout=20)).async_create_device(location)
    assert DmsDevice.is_profile_device(device)
    return DmsDevice(device, None)


def fetch_range(url: str) -> dict[str, object]:
    headers = {"Range": "bytes=2-5", "getcontentFeatures.dlna.org": "1"}
    with urllib.request.urlopen(urllib.request.Request(url, headers=headers)) as response:
        return {
            "status": response.status,
            "body": response.read().decode(),
            "type": response.headers["Content-Type"],
            "features": response.headers["contentFeatures.dlna.org"],
        }


async def walk(server: DmsDevice, folder: str, titles: list[str]) -> None:
    """Prints each folder with the sizes of its pages, and the first two files in it."""
    children: list[Any] = []
    pages = []
    while True:
        page = await server.async_browse_direct_children(
            folder, starting_index=len(children), sort_criteria="+upnp:unknown"
        )
        assert len(page.result) == page.number_returned
        children += page.result
        pages.append(page.number_returned)
        if not page.result or len(children) >= page.total_matches:
            break
    assert int((await server.async_browse_metadata(folder)).child_count) == len(children)
    show(folder=titles, pages=pages, children=[child.title for child in children])
    for number, child in enumerate(children):
        assert child.parent_id == folder
        if child.upnp_class == "object.container.storageFolder":
            await walk(server, child.id, [*titles, child.title])
        elif number < 2:
            res = (await server.async_browse_metadata(child.id)).res[0]
            assert res.uri == child.res[0].uri
            fetched = fetch_range(res.uri)
            assert res.protocol_info == f"http-get:*:{fetched['type']}:{fetched['features']}"
            show(file=[*titles, child.title], size=res.size, **fetched)


async def call_getters(server: DmsDevice) -> None:
    """Calls every action but Browse. The client checks the results against the descriptions."""
    for service in server.device.services.values():
        for action in service.actions.values():
            if action.name != "Browse":
                arguments = {argument.name: 0 for argument in action.in_arguments()}
                result = await action.async_call(**arguments)
                assert list(result) == [argument.name for argument in action.out_arguments()]
                show(action=action.name, result=result)


async def browse(location: str, path: str) -> None:
    """Asks for an object by its path, as a client that has seen its id before."""
    object_id = base64.urlsafe_b64encode(path.encode()).decode().rstrip("=")
    try:
        server = await connect(location)
        for flag in ["BrowseDirectChildren", "BrowseMetadata"]:
            try:
                show(total=(await server.async_browse(object_id, flag)).total_matches)
            except UpnpActionError as error:
                show(code=error.error_code, reason=error.error_desc)
    except UpnpError as error:
        show(status=getattr(error, "status", None))


async def main(verb: str, *arguments: str) -> None:
    if verb == "search":
        await search()
    elif verb == "browse":
        await browse(*arguments)
    else:
        server = await connect(*arguments)
        await call_getters(server)
        await walk(server, "0", [])


asyncio.run(main(*sys.argv[1:]))
