"""Sends the requests of docs/operating/home-automation.md to a keyed board as each product would.

usage: recipe.py ADDRESS:PORT KEY_FILE ROUNDEL PROMTOOL

URLs, headers, templates and webhook bindings are read from the page. The ring is private
afterwards.
"""

import http.client
import json
import re
import shutil
import ssl
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import jinja2
import yaml

ENDPOINT, KEY_FILE, ROUNDEL, PROMTOOL = sys.argv[1:]
HERE = Path(__file__).resolve().parent
DOCS = HERE.parents[1] / "docs/operating"
PAGE = (DOCS / "home-automation.md").read_text(encoding="utf-8")
ALERTS = DOCS / "prometheus/alerts.yml"
ALERT_CASES = HERE / "recipe_alerts.yml"

# The text of each recipe by its heading. Checks remove theirs, so that an untested one is noticed.
UNTESTED = dict(re.findall(r"(?ms)^### ([^\n]+)\n(.*?)(?=^##)", PAGE))


def expect(found: object, wanted: object) -> None:
    """Compares as JSON, in which true differs from 1."""
    same = json.dumps(found, sort_keys=True) == json.dumps(wanted, sort_keys=True)
    assert same, f"expected {wanted!r}, found {found!r}"


def run(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout.strip()


def send(
    method: str,
    url: str,
    headers: dict[str, str] | None = None,
    body: str = "",
    status: int = 200,
) -> str:
    """Sends a request, checks the status of the response, and returns its body."""
    parts = urlsplit(url)
    assert parts.netloc == ENDPOINT, f"{url} is not on the board"
    if parts.scheme == "https":
        context = ssl.create_default_context(cadata=AUTHORITY)
        connection = http.client.HTTPSConnection(ENDPOINT, timeout=10, context=context)
    else:
        connection = http.client.HTTPConnection(ENDPOINT, timeout=10)
    target = url.split(ENDPOINT, 1)[1]
    connection.request(method, target, body.encode() or None, headers or {})
    response = connection.getresponse()
    text = response.read().decode()
    connection.close()
    assert response.status == status, f"{method} {url}: {response.status} {text}"
    return text


ADMIN = run(ROUNDEL, "key", "token", "--scope", "admin", "--expires", "1d", "--key", KEY_FILE)
AUTHORITY = run(ROUNDEL, "certificate", "authority", "--node", ENDPOINT, "--key", KEY_FILE)


def call(method: str, /, **params: object) -> Any:
    """Calls a JSON-RPC method as the owner."""
    headers = {"Authorization": f"Bearer {ADMIN}", "Content-Type": "application/json"}
    request = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
    response = json.loads(send("POST", f"https://{ENDPOINT}/rpc", headers, request))
    assert "result" in response, f"{method}: {response}"
    return response["result"]


def stored(key: str) -> Any:
    return call("get", key=key)["value"]


def recipe(heading: str) -> str:
    """Creates the token or webhook that a recipe asks for, and fills in its placeholders."""
    text = re.sub(r"BOARD\d?:38400", ENDPOINT, UNTESTED.pop(heading))
    name = f"recipe-{len(UNTESTED)}"
    prose = " ".join(text.split())
    if token := re.search(r"token with the scope `(\w+)`(?: for the bucket `(.+?)`)?", prose):
        limit = {"bucket": token[2]} if token[2] else {}
        created = call("create_token", name=name, scope=token[1], **limit)
        text = text.replace("TOKEN", created["token"])
    if hook := re.search(r"webhook for the (key|prefix) `(.+?)`", prose):
        path = call("create_hook", name=name, **{hook[1]: hook[2]})["path"]
        text = text.replace("/hook/SECRET", path)
    return text


def blocks(text: str, language: str) -> list[str]:
    return re.findall(rf"(?ms)^```{language}\n(.*?)^```", text)


def configs(text: str) -> list[Any]:
    """Parses a recipe's YAML blocks. An ESPHome lambda becomes its source text."""
    return [yaml.safe_load(block.replace("!lambda ", "")) for block in blocks(text, "yaml")]


def render(template: str, **variables: object) -> str:
    """Renders a Home Assistant template."""
    environment = jinja2.Environment(undefined=jinja2.StrictUndefined)
    environment.filters["is_number"] = lambda text: bool(re.fullmatch(r"-?[\d.]+\s*", text))
    environment.filters["regex_search"] = lambda text, find: bool(re.search(find, text))
    environment.filters["regex_findall"] = lambda text, find: re.findall(find, text)
    environment.filters["timestamp_utc"] = lambda it: datetime.fromtimestamp(it, UTC).isoformat()
    return environment.from_string(template).render(variables)


def check_home_assistant_sensor(heading: str) -> None:
    sensor = configs(recipe(heading))[0]["sensor"][0]

    def poll(status: int) -> str:
        return send("GET", sensor["resource"], sensor.get("headers"), status=status)

    key = sensor["resource"].split("/kv/")[1]
    call("put", key=key, value=23.5)
    body = poll(200)
    expect(render(sensor["availability"], value=body), "True")
    expect(render(sensor["value_template"], value=body), "23.5")
    call("remove", key=key)
    expect(render(sensor["availability"], value=poll(404)), "False")


def check_home_assistant_health() -> None:
    (rest,) = configs(recipe("Show the ring's health and room"))[0]["rest"]
    answer = json.loads(send(rest["method"], rest["resource"], rest["headers"], rest["payload"]))
    health, room = rest["sensor"]
    expect(render(health["value_template"], value_json=answer), call("get_health")["verdict"])
    assert int(render(room["value_template"], value_json=answer)) > 0
    attributes = answer[health["json_attributes_path"].removeprefix("$.")]
    assert all(name in attributes for name in health["json_attributes"])
    for sensor in rest["sensor"]:
        expect(render(sensor["availability"], value_json=answer), "True")
        expect(render(sensor["availability"], value_json={"error": {}}), "False")
        expect(render(sensor["availability"]), "False")


def check_home_assistant_backup() -> None:
    sensor = configs(recipe("Show a computer's last backup"))[0]["sensor"][0]
    bucket, key = sensor["resource"].split("/")[-2:]

    def poll(method: str, status: int) -> str:
        return send(method, sensor["resource"], sensor["headers"], "", status=status)

    call("set_bucket", bucket=bucket)
    expect(render(sensor["availability"], value=poll("GET", 404)), "False")
    call("put_object", bucket=bucket, key=key, text="state=failed\ngood_s=0\nfiles=0\n")
    expect(render(sensor["availability"], value=poll("GET", 200)), "False")
    call("put_object", bucket=bucket, key=key, text="state=good\r\ngood_s=1798761600\r\n")
    body = poll("GET", 200)
    expect(render(sensor["availability"], value=body), "True")
    expect(render(sensor["value_template"], value=body), "2027-01-01T00:00:00+00:00")
    poll("DELETE", 401)


def check_home_assistant_command() -> None:
    config, action = configs(recipe("Write a key"))
    command = config["rest_command"][action["action"].removeprefix("rest_command.")]
    headers = command["headers"] | {"Content-Type": command["content_type"]}
    for data in [action["data"], {"key": "Küche/50% + more?", "value": "21"}]:
        url, body = render(command["url"], **data), render(command["payload"], **data)
        send(command["method"].upper(), url, headers, body)
        expect(stored(data["key"]), data["value"])


def check_esphome() -> None:
    sensor = configs(recipe("Send a reading"))[0]["sensor"][0]
    post = sensor["temperature"]["on_value"][0]["http_request.post"]
    (body_format,) = re.findall(r'str_sprintf\("(.+)", x\)', post["body"])
    send("POST", post["url"], post["request_headers"], body_format % -3.4000001)
    expect(stored("sensor/garage"), -3.4)

    text = recipe("Read a setting")
    get = configs(text)[0]["interval"][0]["then"][0]["http_request.get"]
    call("put", key="heating/target", value=20.5)
    send("GET", get["url"], status=401)
    (prefix,) = re.findall(r"roundel share keys:(\S+) --public", text)
    call("set_published", prefix=prefix, public=True)
    # ESPHome's parse_number rejects anything after the number, even a newline.
    expect(send("GET", get["url"]), "20.5")


def check_shelly() -> None:
    actions = re.findall(r"switched (on|off) \| `(.+?)`", recipe("Gen1 relay or plug"))
    expect([state for state, _ in actions], ["on", "off"])
    for state, url in actions:
        send("GET", url)
        expect(stored("light/porch"), state == "on")

    text = recipe("Gen1 H&T")
    (query,) = re.findall(r"`(\?hum=.+?)`", text)
    send("GET", blocks(text, "text")[0].strip() + query, {"Content-Length": "0"})
    readings = [stored(key) for key in re.findall(r"`(sensor/cellar/\w+)`", text)]
    expect(readings, [56, 19.25, "shellyht-0A1B2C"])

    events = {
        "temperature.change": 22.4,
        "humidity.change": 61.5,
        "switch.on": True,
        "switch.off": False,
    }
    rows = re.findall(r"(?m)^\| `(.+?)` \| `(.+?)` \| `(.+?)` \|$", recipe("Gen2 and later"))
    expect([event for event, _, _ in rows], list(events))
    for event, url, key in rows:
        send("GET", url.replace("${ev.tC}", "22.4").replace("${ev.rh}", "61.5"))
        expect(stored(key), events[event])


def scrape(heading: str, directory: Path) -> set[str]:
    """Validates a recipe's prometheus.yml, scrapes the board, and returns the metrics' names."""
    text = recipe(heading)
    shutil.copy(ALERTS, directory)
    (directory / "roundel-ca.crt").write_text(AUTHORITY)
    (directory / "prometheus.yml").write_text(blocks(text, "yaml")[0])
    run(PROMTOOL, "check", "config", directory / "prometheus.yml")
    job = configs(text)[0]["scrape_configs"][0]
    expect(job["job_name"], "roundel")
    headers = {"Accept": "application/openmetrics-text;version=1.0.0,text/plain;q=0.5,*/*;q=0.1"}
    if "authorization" in job:
        headers["Authorization"] = f"Bearer {job['authorization']['credentials']}"
    url = f"{job.get('scheme', 'http')}://{job['static_configs'][0]['targets'][0]}/metrics"
    expect(job.get("tls_config"), {"ca_file": "roundel-ca.crt"} if "scheme" in job else None)
    return set(re.findall(r"(?m)^\w+", send("GET", url, headers)))


def check_alerts() -> list[str]:
    """Checks that each alert is valid, documented and tested, and returns their queries."""
    run(PROMTOOL, "check", "rules", ALERTS)
    run(PROMTOOL, "test", "rules", ALERT_CASES)
    rules = yaml.safe_load(ALERTS.read_text())["groups"][0]["rules"]
    names = [rule["alert"] for rule in rules]
    expect(re.findall(r"(?m)^\| `(\w+)`", recipe("Alerts")), names)
    expect(sorted(set(re.findall(r'alertname="(\w+)"', ALERT_CASES.read_text()))), sorted(names))
    return [rule["expr"] for rule in rules]


def check_dashboard(directory: Path) -> list[str]:
    """Checks that the dashboard's queries are valid PromQL, and returns them."""
    (link,) = re.findall(r"\]\((.+?\.json)\)", recipe("Grafana dashboard"))
    panels = json.loads((DOCS / link).read_text())["panels"]
    queries = [target["expr"] for panel in panels for target in panel["targets"]]
    rules = [
        {"record": f"query_{index}", "expr": query.replace("$__rate_interval", "2m")}
        for index, query in enumerate(queries)
    ]
    (directory / "queries.yml").write_text(yaml.dump({"groups": [{"name": "all", "rules": rules}]}))
    run(PROMTOOL, "check", "rules", directory / "queries.yml")
    return queries


def main(directory: Path) -> None:
    queries = check_alerts() + check_dashboard(directory)
    metrics = set(re.findall(r"roundel_\w+", " ".join(queries)))
    check_home_assistant_sensor("Read a key")
    check_home_assistant_sensor("Read a published key")
    check_home_assistant_health()
    check_home_assistant_backup()
    check_home_assistant_command()
    check_esphome()
    check_shelly()
    expect(sorted(metrics - scrape("Scrape a ring", directory)), [])

    call("set_private", on=True)
    send("GET", f"http://{ENDPOINT}/metrics", status=401)
    expect(sorted(metrics - scrape("Scrape a private ring", directory)), [])

    expect(list(UNTESTED), [])
    print("all recipes work")


with tempfile.TemporaryDirectory() as temporary:
    main(Path(temporary))
