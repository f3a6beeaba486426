"""A real API server, and a stand-in for the kubelet that runs its pods in the image's root."""

from __future__ import annotations

import base64
import json
import os
import re
import secrets
import shlex
import shutil
import signal
import tempfile
from functools import partial
from pathlib import Path
from typing import Any

from image import Image
from support import Case, Process, run, succeeds, wait_for

NAMESPACE = "prod"


class ApiServer:
    """Keeps its objects in the image's own server. Its namespace admits only restricted pods."""

    def __init__(self, case: Case, image: Image) -> None:
        host, place = f"{case.network}.100", case.directory
        store = image.root / "usr/local/bin/ringfenced"
        data = (f"--data-dir={place / 'store'}", "--founding-wait-ms=0")
        case.start(store, "--dev", f"--client-listen={host}:7601", *data).says("is ready on")

        key, certificate, token = place / "api.key", place / "api.crt", secrets.token_hex()
        names = ("-subj", "/CN=api", "-addext", f"subjectAltName=IP:{host}")
        files = ("-keyout", key, "-out", certificate)
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *names, *files)
        (place / "tokens").write_text(f"{token},admin,1,system:masters\n", encoding="utf-8")
        flags = {
            "etcd-servers": f"http://{host}:7601",
            "bind-address": host,
            "advertise-address": host,
            "endpoint-reconciler-type": "none",
            "tls-cert-file": certificate,
            "tls-private-key-file": key,
            "token-auth-file": place / "tokens",
            "authorization-mode": "RBAC",
            "service-cluster-ip-range": "10.0.0.0/24",
            "service-account-issuer": f"https://{host}",
            "service-account-key-file": key,
            "service-account-signing-key-file": key,
            # No controller creates the default account.
            "disable-admission-plugins": "ServiceAccount",
        }
        server = case.start("kube-apiserver", *(f"--{name}={it}" for name, it in flags.items()))

        cluster = {"server": f"https://{host}:6443", "certificate-authority": str(certificate)}
        context = {"cluster": "it", "user": "it", "namespace": NAMESPACE}
        config = {
            "clusters": [{"name": "it", "cluster": cluster}],
            "users": [{"name": "it", "user": {"token": token}}],
            "contexts": [{"name": "it", "context": context}],
            "current-context": "it",
        }
        (place / "config").write_text(json.dumps(config), encoding="utf-8")
        (place / "config").chmod(0o600)
        # Only these variables, so that no tool finds the developer's own clusters.
        self.env = {"PATH": os.environ["PATH"], "HOME": str(place), "KUBECONFIG": f"{place}/config"}
        server.until("readiness", lambda: succeeds("kubectl", "get", "--raw=/readyz", env=self.env))
        self.kubectl("create", "namespace", NAMESPACE)
        self.kubectl("label", "ns", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")

    def kubectl(self, *words: str | Path, **options: Any) -> str:
        return run("kubectl", *words, env=self.env, **options)

    def get(self, kind: str, name: str) -> Any:
        return json.loads(self.kubectl("get", kind, name, "-o", "json"))

    def define(self, group: str, kind: str) -> None:
        """Adds a kind of object, without a schema."""
        plural = f"{kind.lower()}s"
        schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
        version = {"name": "v1", "served": True, "storage": True}
        definition = {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{plural}.{group}"},
            "spec": {
                "group": group,
                "scope": "Namespaced",
                "names": {"plural": plural, "kind": kind},
                "versions": [{**version, "schema": {"openAPIV3Schema": schema}}],
            },
        }
        self.kubectl("create", "-f", "-", input=json.dumps(definition))
        wait_for(kind, lambda: succeeds("kubectl", "get", f"{plural}.{group}", env=self.env))


class Node:
    """Runs the pods of the release `ringfence`.

    Each member has a loopback address in place of 0.0.0.0, and the service leads to the second one.
    """

    def __init__(self, case: Case, image: Image, api: ApiServer) -> None:
        self.case, self.image, self.api = case, image, api
        self.hosts = case.directory / "hosts"
        lines = [
            f"{case.network}.{pod + 1} ringfence-{pod}.ringfence-members{domain}"
            for pod in range(5)
            for domain in ("", f".{NAMESPACE}.svc")
        ]
        self.hosts.write_text(
            "\n".join([*lines, f"{case.network}.2 ringfence\n"]), encoding="utf-8"
        )
        self.members: dict[int, Process] = {}
        self.shells: dict[int, list[str]] = {}
        self.secrets: dict[str, Any] = {}

    def claim(self, name: str) -> Path:
        volume = self.case.directory / "claims" / name
        volume.mkdir(parents=True, exist_ok=True)
        os.chown(volume, 7601, 7601)
        return volume

    def volume(self, volume: Any) -> Path:
        if "persistentVolumeClaim" in volume:
            return self.claim(volume["persistentVolumeClaim"]["claimName"])
        directory = Path(tempfile.mkdtemp(dir=self.case.directory))
        os.chown(directory, 7601, 7601)
        if secret := volume.get("secret"):
            name = secret["secretName"]
            if name not in self.secrets:
                self.secrets[name] = self.api.get("secret", name)["data"]
            for key in [item["key"] for item in secret.get("items", [])] or self.secrets[name]:
                (directory / key).write_bytes(base64.b64decode(self.secrets[name][key]))
        return directory

    def admit(self, name: str, spec: Any, address: str) -> tuple[list[str], list[str]]:
        """Has the API server check the pod. Returns the commands that enter it, and that run it."""
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"{name}-x"}, "spec": spec}
        self.api.kubectl("create", "--dry-run=server", "-f", "-", input=json.dumps(pod))
        volumes = {volume["name"]: self.volume(volume) for volume in spec["volumes"]}
        fields = {"metadata.name": name, "metadata.namespace": NAMESPACE}
        commands = []
        for container in [*spec.get("initContainers", []), *spec["containers"]]:
            assert container["image"] in self.image.names, container["image"]
            variables = {"HOSTNAME": name}

            def expand(text: str, known: dict[str, str] = variables) -> str:
                return re.sub(r"\$\((\w+)\)", lambda it: known.get(it[1], it[0]), text)

            for one in container["env"]:
                value = one.get("value") or fields[one["valueFrom"]["fieldRef"]["fieldPath"]]
                variables[one["name"]] = expand(value).replace("0.0.0.0", address)
            mounts = {one["mountPath"]: volumes[one["name"]] for one in container["volumeMounts"]}
            shell = self.image.container({**mounts, "/etc/hosts": self.hosts}, variables)
            words = [expand(word) for word in container["command"] + container["args"]]
            commands.append(shlex.join(shell + words))
        commands[-1] = f"exec {commands[-1]}"
        return shell, ["sh", "-c", " && ".join(commands)]

    def run_job(self, job: Any) -> None:
        run(*self.admit("job", job["spec"]["template"]["spec"], "")[1])

    def start(self, pod: int) -> Process:
        """Starts a member from the StatefulSet as it is now."""
        name = f"ringfence-{pod}"
        spec = self.api.get("statefulset", "ringfence")["spec"]["template"]["spec"]
        data = {"name": "data", "persistentVolumeClaim": {"claimName": f"data-{name}"}}
        spec["volumes"].append(data)
        self.shells[pod], command = self.admit(name, spec, f"{self.case.network}.{pod + 1}")
        self.members[pod] = self.case.start(*command)
        return self.members[pod]

    def await_ready(self, *pods: int) -> None:
        for pod in pods:
            check = partial(succeeds, *self.shells[pod], "ringfence-healthy")
            self.members[pod].until(f"pod {pod} to be ready", check)

    def stop(self, *pods: int, lose_disk: bool = False) -> None:
        for pod in pods:
            self.members.pop(pod).stop(signal.SIGKILL if lose_disk else signal.SIGTERM)
            if lose_disk:
                shutil.rmtree(self.claim(f"data-ringfence-{pod}"))

    def roll(self, *pods: int) -> None:
        for pod in pods:
            self.stop(pod)
            self.start(pod)
            self.await_ready(pod)
