"""The chart's choice of a peer port, which depends on what Helm finds in a real API server."""

from __future__ import annotations

from typing import Any

from image import Image
from kubernetes import ApiServer
from support import Case, package, refusal, run


class PeerPort(Case):
    def test_a_release_keeps_its_kind_of_port(self) -> None:
        self.api = ApiServer(self, Image(self.directory))
        self.check_a_new_release()
        self.check_a_plain_release()

    def command(self, name: str, values: str) -> list[Any]:
        """Installs or upgrades, without the values of the last revision."""
        options = ("--install", "--no-hooks", "--take-ownership", "--force-conflicts")
        chart = package("*-chart.tgz")
        return ["helm", "upgrade", name, chart, *options, "--reset-values", f"--set={values}"]

    def deploy(self, name: str, values: str = "") -> str | None:
        """Returns the name of the Secret that the members get for their peer port."""
        run(*self.command(name, values), env=self.api.env)
        pod = self.api.get("statefulset", name)["spec"]["template"]["spec"]
        variables = {one["name"] for one in pod["containers"][0]["env"]}
        secrets = [one["secret"]["secretName"] for one in pod["volumes"] if one["name"] == "peer"]
        self.assertEqual("RINGFENCE_PEER_TLS_CA" in variables, bool(secrets))
        self.assertEqual("RINGFENCE_TRUSTED_NETWORK" in variables, "trusted_network" in values)
        return str(secrets[0]) if secrets else None

    def refused(self, name: str, values: str = "") -> str:
        return refusal(*self.command(name, values), env=self.api.env)

    def files(self, name: str) -> Any:
        return self.api.get("secret", f"{name}-peer-generated")["data"]

    def check_a_new_release(self) -> None:
        self.assertEqual(self.deploy("new"), "new-peer-generated")
        files = self.files("new")
        self.assertCountEqual(files, ["ca.crt", "tls.crt", "tls.key"])
        for values in (
            "settings.trusted_network=all",
            "tls.peerSecret=new-peer-generated",
            "networkPolicy=false",
        ):
            self.assertEqual(self.deploy("new", values), "new-peer-generated")
            self.assertEqual(self.files("new"), files)

        self.deploy("other", "settings.trusted_network=all")
        self.assertNotEqual(self.files("other")["ca.crt"], files["ca.crt"])

        self.api.kubectl("delete", "secret", "new-peer-generated")
        self.deploy("new")
        self.assertNotEqual(self.files("new"), files)

        self.assertEqual(self.deploy("new", "tls.peerSecret=own"), "own")
        self.assertIn("set tls.peerSecret=own", self.refused("new"))

    def check_a_plain_release(self) -> None:
        trusted = "settings.trusted_network=peers"
        objects = run("helm", "template", "old", package("*-chart.tgz"), "-nprod", "--set", trusted)
        self.api.kubectl("apply", "--server-side", "--field-manager=helm", "-f", "-", input=objects)
        # The first round takes the objects over, and the second upgrades them.
        for _ in range(2):
            self.assertIn(trusted, self.refused("old"))
            self.assertIsNone(self.deploy("old", trusted))

        self.deploy("old", "tls.peerSecret=old-peer-generated")
        files = self.files("old")
        self.assertEqual(self.deploy("old"), "old-peer-generated")
        self.assertEqual(self.files("old"), files)
