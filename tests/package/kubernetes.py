"""usage: kubernetes.py MANIFEST WEFT

Runs a node with the settings of the manifest's container, until the probes succeed."""

import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from typing import Any

import yaml

TIMEOUT = 30


def check_rollout(spec: dict[str, Any]) -> None:
    """Kubernetes before 1.34 ignores minReadySeconds, so the worker's probe must wait as long."""
    readiness = spec["template"]["spec"]["containers"][0]["readinessProbe"]
    assert readiness["initialDelaySeconds"] >= spec["minReadySeconds"]
    assert readiness["successThreshold"] > readiness["failureThreshold"] == 1


def container(manifest: str) -> dict[str, Any]:
    with open(manifest, encoding="utf-8") as file:
        kinds = {document["kind"]: document for document in yaml.safe_load_all(file)
                 if document["metadata"]["name"] == "weft"}
    check_rollout(kinds["StatefulSet"]["spec"])
    pod: dict[str, Any] = kinds["StatefulSet"]["spec"]["template"]["spec"]["initContainers"][0]
    shared = kinds["ConfigMap"]["data"]
    assert shared["WEFT_CHECKPOINT_EXPECT"] == str(kinds["StatefulSet"]["spec"]["replicas"])
    pod["env"] += [{"name": name, "value": value} for name, value in shared.items()]
    return pod


def settings(pod: dict[str, Any], folder: str) -> dict[str, str]:
    """Its own address stands for the service's name, and the folder for all volumes."""
    values = {variable["name"]: variable["value"] for variable in pod["env"]}
    values["WEFT_CLUSTER_SEED"] = values["WEFT_CLUSTER_SEED"].replace("weft:", "127.0.0.1:")
    for mount in pod["volumeMounts"]:
        values = {name: value.replace(mount["mountPath"], folder)
                  for name, value in values.items()}
    return {**values, "WEFT_NODE_SOCKET": f"{folder}/weft.sock", "WEFT_NODE_DATA_DIR": folder}


def probe(pod: dict[str, Any], name: str) -> None:
    get = pod[name]["httpGet"]
    ports = {port["name"]: port["containerPort"] for port in pod["ports"]}
    url = f"http://127.0.0.1:{ports[get['port']]}{get['path']}"
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            with urllib.request.urlopen(url, timeout=TIMEOUT) as answer:
                print(f"{name}: {url} answers {answer.status}")
                return
        except (urllib.error.URLError, ConnectionError) as error:
            if time.monotonic() > deadline:
                sys.exit(f"{name}: {url}: {error}")
        time.sleep(0.1)


def main() -> None:
    manifest, weft = sys.argv[1:]
    pod = container(manifest)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with tempfile.TemporaryDirectory() as folder:
        for name in ("weft.key", "admin.token"):
            with open(f"{folder}/{name}", "wb") as secret:
                subprocess.run([weft, "keys", "gen"], check=True, stdout=secret)
        environment = settings(pod, folder)
        subprocess.run([weft, "check-config", "/dev/null"], check=True, env=environment)
        with subprocess.Popen([weft, "run", "-c", "/dev/null"], env=environment) as node:
            try:
                probe(pod, "startupProbe")
                probe(pod, "livenessProbe")
                probe(pod, "readinessProbe")
            finally:
                node.terminate()


main()
