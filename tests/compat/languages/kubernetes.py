"""Kubernetes' API server keeps its objects in a cluster whose leaders are killed.

One client writes; another one lists and watches, and has to come to the same objects.

1. The API server begins with an etcd, whose keys are then imported. The client that watches isn't restarted: it goes
   on from a revision of the etcd, and has to learn of all changes since.
2. Objects of a kind that Kubernetes brings are stored as protobuf, and those of a kind of our own as JSON.
"""

from __future__ import annotations

import http.client
import json
import signal
import ssl
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, NamedTuple

from testbed import Cluster, Failed, Program, until
from testbed.etcd import EtcdMembers

EACH = 100
GROUP = "test.example.com"
KINDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
KIND = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": f"widgets.{GROUP}"},
    "spec": {
        "group": GROUP,
        "scope": "Namespaced",
        "names": {"plural": "widgets", "singular": "widget", "kind": "Widget"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            }
        ],
    },
}
# Who may do everything is told by the certificate.
CERTIFICATES = """
openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=ca -keyout ca.key -out ca.crt
openssl req -newkey rsa:2048 -nodes -subj /O=system:masters/CN=admin -keyout admin.key -out admin.csr
openssl x509 -req -days 2 -in admin.csr -CA ca.crt -CAkey ca.key -CAcreateserial -out admin.crt
openssl genrsa -out accounts.key 2048
"""


class Kind(NamedTuple):
    """Of what objects are, and in which field they have their size."""

    path: str
    group: str
    name: str
    field: str
    stored: str

    def of_size(self, name: str, size: int) -> dict[str, Any]:
        """An object."""
        named = {"apiVersion": self.group, "kind": self.name, "metadata": {"name": name}}
        return {**named, self.field: {"size": str(size)}}

    def size(self, found: Any) -> int:
        """The reverse."""
        return int(found[self.field]["size"])


BROUGHT = Kind("/api/v1/namespaces/default/configmaps", "v1", "ConfigMap", "data", "/registry/configmaps/default/")
OWN = Kind(
    f"/apis/{GROUP}/v1/namespaces/default/widgets",
    f"{GROUP}/v1",
    "Widget",
    "spec",
    f"/registry/{GROUP}/widgets/default/",
)


class Api:
    """The API server, and how it is asked."""

    def __init__(self, program: Path, place: Path, cluster: Cluster, port: int) -> None:
        self.command, self.place, self.cluster, self.port = str(program), place, cluster, port
        place.mkdir(parents=True, exist_ok=True)
        made = subprocess.run(["bash", "-ec", CERTIFICATES], cwd=place, capture_output=True, text=True, check=False)
        if made.returncode:
            raise Failed(f"no certificates: {made.stderr}")
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE
        self.tls.load_cert_chain(place / "admin.crt", place / "admin.key")

    def start(self, endpoints: str) -> None:
        """Starts it with these servers of etcd's API, and waits until it is ready."""
        flags = [
            f"--etcd-servers={','.join(f'http://{endpoint}' for endpoint in endpoints.split(','))}",
            "--etcd-prefix=/registry",
            "--bind-address=127.0.0.1",
            f"--secure-port={self.port}",
            "--cert-dir=certificates",
            "--client-ca-file=ca.crt",
            "--authorization-mode=RBAC",
            "--service-cluster-ip-range=10.0.0.0/24",
            f"--service-account-issuer=https://127.0.0.1:{self.port}",
            "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key",
        ]
        self.program = Program(self.command, flags, self.place, self.cluster, log="api-server.log")
        self.until("GET", "/readyz", {200})

    def ask(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        """The status, and what it says. An answer that doesn't come has the status 0."""
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=30, context=self.tls)
        try:
            sent = None if body is None else json.dumps(body)
            connection.request(method, path, sent, {"Content-Type": "application/json"})
            answer = connection.getresponse()
            said = answer.read()
            return answer.status, json.loads(said) if said.startswith(b"{") else said.decode()
        except (OSError, http.client.HTTPException) as error:
            return 0, str(error)
        finally:
            connection.close()

    def until(self, method: str, path: str, wanted: set[int], body: Any = None) -> tuple[int, Any]:
        """Asks again until it answers with one of these, as a controller does."""
        status, said = 0, None

        def is_settled() -> bool:
            nonlocal status, said
            status, said = self.ask(method, path, body)
            return status in wanted or self.program.process.poll() is not None

        with suppress(Failed):
            until(f"{path} answers", is_settled, pause_s=0.2)
        if status in wanted:
            return status, said
        raise Failed(f"{method} {path}: {status} {said}\n{self.program.end()}")


class Informer(threading.Thread):
    """Lists, and then watches from there on, as Kubernetes' clients do. Lists again only if it must."""

    def __init__(self, api: Api, kind: Kind) -> None:
        super().__init__(daemon=True)
        self.api, self.kind = api, kind
        self.known: dict[str, int] = {}
        self.revision = 0
        self.lists = self.events = 0
        self.wrong: list[str] = []

    def run(self) -> None:
        while True:
            self.list()
            while self.watch():
                pass

    def list(self) -> None:
        found: dict[str, int] = {}
        path = f"{self.kind.path}?limit=20"
        following = ""
        while True:
            _, page = self.api.until("GET", path + following, {200})
            found.update({item["metadata"]["name"]: int(item["metadata"]["resourceVersion"]) for item in page["items"]})
            self.revision = int(page["metadata"]["resourceVersion"])
            if not page["metadata"].get("continue"):
                break
            following = f"&continue={page['metadata']['continue']}"
        self.known = found
        self.lists += 1

    def watch(self) -> bool:
        """False if there is no going on from the last event."""
        connection = http.client.HTTPSConnection("127.0.0.1", self.api.port, timeout=60, context=self.api.tls)
        try:
            connection.request("GET", f"{self.kind.path}?watch=1&resourceVersion={self.revision}&timeoutSeconds=20")
            answer = connection.getresponse()
            if answer.status == http.client.GONE:
                return False
            if answer.status != http.client.OK:
                # The body of a refusal is no event.
                raise http.client.HTTPException(answer.status)
            while line := answer.readline():
                event = json.loads(line)
                if event["type"] == "ERROR" or not self.take(event):
                    return False
        except (OSError, http.client.HTTPException, ValueError):
            time.sleep(0.2)
        finally:
            connection.close()
        return True

    def catch_up(self) -> dict[str, Any]:
        """Waits until it knows all objects as they are now, and returns them."""
        _, found = self.api.until("GET", self.kind.path, {200})
        objects = {item["metadata"]["name"]: item for item in found["items"]}
        revisions = {name: int(item["metadata"]["resourceVersion"]) for name, item in objects.items()}
        with suppress(Failed):
            until("the client knows all objects", lambda: self.known == revisions)
        if self.known != revisions or self.wrong:
            raise Failed(f"the client that watches knows {self.known} instead of {revisions}; {self.wrong}")
        return objects

    def take(self, event: Any) -> bool:
        if "metadata" not in event.get("object", {}):
            return False
        meta = event["object"]["metadata"]
        name, revision = meta["name"], int(meta["resourceVersion"])
        if revision <= self.revision:
            self.wrong.append(f"{event['type']} {name} at {revision} came after {self.revision}")
        self.revision = revision
        self.events += 1
        if event["type"] == "DELETED":
            self.known.pop(name, None)
        else:
            self.known[name] = revision
        return True


def move(api: Api, etcd: EtcdMembers, cluster: Cluster) -> None:
    """The objects move from an etcd into the cluster, under a client that watches them."""
    etcd.start()
    api.start(etcd.endpoints)
    names = [f"moved-{number:03}" for number in range(EACH)]
    for name in names:
        api.until("POST", BROUGHT.path, {201}, BROUGHT.of_size(name, 0))
    informer = Informer(api, BROUGHT)
    informer.start()
    informer.catch_up()
    seen, lists = informer.revision, informer.lists
    api.program.stop()
    told = cluster.ask("import", "etcd", "--from", etcd.endpoints, "--switch")
    etcd.stop()
    api.start(cluster.environment["RINGFENCE_ENDPOINTS"])
    for name in names[::2]:
        _, stored = api.until("GET", f"{BROUGHT.path}/{name}", {200})
        if int(stored["metadata"]["resourceVersion"]) <= seen:
            raise Failed(f"{name} is of a revision that the etcd had before {seen}")
        api.until("PUT", f"{BROUGHT.path}/{name}", {200}, {**stored, BROUGHT.field: {"size": "7"}})
    for name in names[1::2]:
        api.until("DELETE", f"{BROUGHT.path}/{name}", {200})
    sizes = {name: BROUGHT.size(item) for name, item in informer.catch_up().items() if name in names}
    if sizes != dict.fromkeys(names[::2], 7):
        raise Failed(f"after the move there is {sizes}")
    for name in sizes:
        api.until("DELETE", f"{BROUGHT.path}/{name}", {200})
    keys = next(line["keys"] for line in told if line["event"] == "copied")
    print(f"moved {keys} keys from an etcd: a client that watched listed again {informer.lists - lists} times")


def write(api: Api, kind: Kind, cluster: Cluster) -> dict[str, int]:
    """Makes, changes and deletes objects, and kills a leader now and then. What has to be there, with the sizes."""
    sizes: dict[str, int] = {}
    for number in range(EACH):
        if number % 50 == 25:
            leader = str(cluster.leader())
            cluster.control("kill", leader)
            threading.Thread(target=cluster.control, args=("restart", leader)).start()
        name = f"object-{number:03}"
        path = f"{kind.path}/{name}"
        # An answer may have been lost: then it is there already.
        api.until("POST", kind.path, {201, 409}, kind.of_size(name, 0))
        _, stored = api.until("GET", path, {200})
        changed = {**stored, **{kind.field: {"size": str(number + 1)}}}
        status, _ = api.until("PUT", path, {200, 409}, changed)
        if status == 200 and api.until("PUT", path, {200, 409}, {**stored, kind.field: {"size": "-1"}})[0] != 409:
            raise Failed(f"{name}: a change of what had changed was taken")
        sizes[name] = number + 1
        if number % 3 == 0:
            api.until("DELETE", path, {200, 404})
            del sizes[name]
    return sizes


def keep(api: Api, kind: Kind, cluster: Cluster) -> None:
    """Objects of one kind are as they were written, for whoever lists, watches, and looks into the cluster."""
    api.until("GET", kind.path, {200})
    informer = Informer(api, kind)
    informer.start()
    sizes = write(api, kind, cluster)
    there = informer.catch_up()
    if {name: kind.size(item) for name, item in there.items()} != sizes:
        raise Failed(f"it has {sorted(there)} instead of {sorted(sizes)}, or other sizes")
    stored = cluster.ask("kv", "list", kind.stored, "--keys-only")
    if sum("key" in entry for entry in stored) != len(sizes):
        raise Failed(f"the cluster has {len(stored)} keys of {len(sizes)} objects")
    print(f"{kind.name}: {len(sizes)} objects, {informer.events} events, {informer.lists} lists: all as written")


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    binaries, program, etcd, directory = (Path(word).resolve() for word in sys.argv[1:5])
    port = int(sys.argv[5])
    cluster = Cluster(binaries, directory / "cluster")
    try:
        cluster.start()
        api = Api(program, directory / "api", cluster, port)
        with ExitStack() as cleanups:
            move(api, EtcdMembers(api.place, 1, cleanups, str(etcd)), cluster)
        keep(api, BROUGHT, cluster)
        api.until("POST", KINDS, {201, 409}, KIND)
        keep(api, OWN, cluster)
        print("3 passed, 0 failed")
    except Failed as why:
        print(f"FAILED: {why}\n0 passed, 1 failed")
        sys.exit(1)
    finally:
        Program.stop_all()
        cluster.control("wipe")


if __name__ == "__main__":
    main()
