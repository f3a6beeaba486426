"""The Helm chart: its refusals, and the recipes of docs/kubernetes.md with real members."""

from __future__ import annotations

import json
import re
import shutil
import socket
from pathlib import Path

from image import Image
from kubernetes import ApiServer, Node
from support import ROOT, Case, attempt, package, refusal, run, succeeds, wait_for

EVERYTHING = Path(__file__).with_name("everything.yaml")
MACHINE = ("ringfence", "--timeout=2m", "--credentials=/var/lib/ringfence/data/.machine-token")


def documented(heading: str, index: int = 0) -> str:
    """Returns a block of commands under a heading of the manual."""
    text = (ROOT / "docs/kubernetes.md").read_text(encoding="utf-8").split(f"# {heading}\n")[1]
    return str(re.findall(r"^```sh\n(.*?)^```", text, re.MULTILINE | re.DOTALL)[index])


def template(release: str = "ringfence", trusted: str = "peers") -> list[str | Path]:
    setting = f"--set=settings.trusted_network={trusted}"
    return ["helm", "template", release, package("*-chart.tgz"), setting]


class Values(Case):
    def test_wrong_values_are_named(self) -> None:
        for values, words in {
            "members=4": "members",
            "replicas=5": "replicas",
            "fullnameOverride=no": "fullnameOverride can't be no",
            "settings.found_without=3": "could found a second cluster",
            "settings.FOUND_WITHOUT=3": "isn't a key",
            "settings.histroy_bytes=5": "settings.histroy_bytes isn't a key",
            "settings.redis_listen=x": "Use the values ports and tls",
            "settings.http_names[0].host=a": "http_names",
            "settings.jwt_keys=/etc/ringfence/secrets/a/b": "Add that Secret to extraSecrets",
            "extraSecrets={a/b}": "extraSecrets",
            "imagePullSecrets[0].nmae=a": "nmae",
            "podAnnotations.prometheus.io/scrape=true": "podAnnotations",
            "nodeSelector.disk=very fast": "nodeSelector",
            "tolerations={spot}": "tolerations",
            "topologySpreadConstraints[0].maxSkew=1": "topologyKey",
            "resources.limit.cpu=1": "limit",
            "resources.limits.memory=2GB": "memory",
            "storage.size=8GB": "size",
            "tls.peerSecret=My_Secret": "peerSecret",
            "backup.schedule=hourly": "schedule",
            "backup.keep=null": "keep",
            "userId=0": "userId",
            "members=null": "members",
            "ports.redis=7601": "ports.redis is 7601",
            "ports.redisTls=6380": "needs tls.clientSecret",
            "tls.clientSecret=a,tls.requireClientCertificates=true,backup.claim=b": "tls.jobSecret",
        }.items():
            with self.subTest(values):
                self.assertIn(words, refusal(*template(), "--set", values))
        for release in ("no", "1st", "a.b", "a" * 53):
            self.assertIn("The release", refusal(*template(release)))
        fraction = refusal(*template(), "--values=-", input="podAnnotations: {version: 1.10}")
        self.assertIn("podAnnotations.version was read as the number 1.1", fraction)

    def test_a_restore_meets_the_rules_of_a_founding_without_lookups(self) -> None:
        restore = ("--set=restore=true", "--show-only=templates/backup-reader.yaml")
        backups = "--set=backup.claim=backups"
        self.assertIn("roles.adminSecret", refusal(*template(), *restore, backups))
        run(*template(), *restore, backups, "--set=roles.adminSecret=secret")
        # A cluster that exists keeps running with such values.
        run(*template(), backups)

    def test_without_lookups_the_peer_port_needs_a_secret_or_the_setting(self) -> None:
        for trusted in ("null", "none"):
            for options in ((), ("--is-upgrade",), ("--set=restore=true",)):
                message = refusal(*template(trusted=trusted), *options)
                self.assertRegex(message, "tls.peerSecret.*settings.trusted_network=peers")
        for secret in ("own", "ringfence-peer-generated"):
            rendered = run(*template(trusted="null"), f"--set=tls.peerSecret={secret}")
            self.assertIn("RINGFENCE_PEER_TLS_CA", rendered)
            self.assertNotRegex(rendered, "TRUSTED_NETWORK|kind: Secret")
        for trusted in ("peers", "ALL"):
            self.assertNotIn("PEER_TLS", run(*template(trusted=trusted)))

    def test_the_manual_gives_the_manifest_a_plain_peer_port(self) -> None:
        def lines(text: str) -> list[str]:
            return [line for line in text.splitlines() if line and not line.startswith("#")]

        shutil.copytree(ROOT / "cluster/kubernetes", self.directory / "cluster/kubernetes")
        run("bash", "-ec", documented("Without Helm"), cwd=self.directory)
        edited = (self.directory / "cluster/kubernetes/ringfence.yaml").read_text(encoding="utf-8")
        plain = run(*template(), "--namespace=NAMESPACE", "--set=image=ringfence")
        self.assertCountEqual(lines(edited), lines(plain))

    def test_values_get_the_types_that_kubernetes_requires(self) -> None:
        rendered = run(*template(), "--values", EVERYTHING, "--set=settings.history_bytes=null")
        for words in (
            '- {name: "registry"}',
            '- {name: "mirror"}',
            '{"budget":"100000000","prometheus.io/scrape":"true","team":"platform"}',
            'labels: {"release":"prometheus","tier":"1"}',
            '"fast":"true"',
            '"value":"false"',
            '"values":["1"]',
            '"matchLabels":{"tier":"1"}',
            '"matchLabels":{"app":"ringfence"}',
            'HARD_QUOTAS, value: "false"',
        ):
            self.assertIn(words, rendered)
        self.assertNotIn("HISTORY_BYTES", rendered)
        self.assertIn('- {name: "regcred"}', run(*template(), "--set=imagePullSecrets=regcred"))

    def test_openshift_chooses_the_user_unless_a_value_does(self) -> None:
        def ids(*options: str) -> set[str]:
            rendered = run(*template(), "--values", EVERYTHING, *options)
            return set(re.findall(r"(?:runAsUser|runAsGroup|fsGroup): (.*)", rendered))

        openshift = "--api-versions=security.openshift.io/v1"
        self.assertEqual(ids(), {"7601"})
        self.assertEqual(ids(openshift), set())
        self.assertEqual(ids("--set=userId=assigned"), set())
        self.assertEqual(ids(openshift, "--set-json=userId=1000680000"), {"1000680000"})

    def test_the_jobs_meet_a_quota_that_the_members_meet(self) -> None:
        def limits(values: str) -> list[object]:
            rendered = run(*template(), "--values", EVERYTHING, "--set", values)
            return [json.loads(one)["limits"] for one in re.findall(r"resources: ({.*)", rendered)]

        self.assertEqual(limits("restore=true"), [{"memory": "512Mi"}] * 2)
        self.assertEqual(limits("resources.limits.cpu=2"), [{"cpu": 2, "memory": "512Mi"}] * 2)
        self.assertEqual(limits("jobResources.limits.memory=1Gi"), [{"memory": "1Gi"}] * 2)

    def test_a_roll_waits_until_name_caches_have_expired(self) -> None:
        # With --reuse-values, an older release's values lack the key.
        for value, seconds in (("null", 35), ("0", 0), ("65", 65)):
            rendered = run(*template(), f"--set=minReadySeconds={value}")
            self.assertIn(f"then sleep {seconds}; fi\n", rendered)
            self.assertIn(f"terminationGracePeriodSeconds: {30 + seconds}\n", rendered)
            # With more, Kubernetes 1.37 deletes all young pods at once.
            self.assertIn("minReadySeconds: 0\n", rendered)

    def test_only_a_refused_connection_skips_the_rolls_wait(self) -> None:
        (probe,) = re.findall(r"(?s)touch /tmp/started\n(.*?)touch /tmp/waited", run(*template()))
        for answer, waits in (
            ("", True),
            ("bash: line 1: ringfence: Temporary failure in name resolution", True),
            ("bash: connect: Connection refused", False),
        ):
            stand_ins = f'timeout() {{ printf %s "{answer}"; }}; sleep() {{ echo waits; }}\n'
            self.assertEqual("waits" in run("bash", "-c", stand_ins + probe), waits, answer)

    def test_a_second_apply_changes_no_job(self) -> None:
        def jobs(image: str) -> set[str]:
            values = f"--set=image={image},shrink=true,roles.adminSecret=admin"
            rendered = run(*template("a" * 52), values)
            return set(re.findall(r"kind: Job\nmetadata:\n  name: (.{1,63})\n", rendered))

        self.assertEqual(len(jobs("one")), 2)
        self.assertEqual(jobs("one"), jobs("one"))
        self.assertFalse(jobs("one") & jobs("another"))

    def test_each_installation_has_its_own_cluster_name(self) -> None:
        def names(release: str, *options: str) -> set[str]:
            rendered = run(*template(release), "--values", EVERYTHING, *options)
            return set(re.findall(r'RINGFENCE_CLUSTER, value: "(.*)"', rendered))

        self.assertEqual(names("prod"), {"prod.$(NAMESPACE)"})
        self.assertEqual(names("shop", "--set=fullnameOverride=locks"), {"locks.$(NAMESPACE)"})
        self.assertEqual(names("prod", "--set=cluster=kubernetes"), {"kubernetes"})

    def test_a_job_checks_a_shrink_also_without_lookups(self) -> None:
        hook = "helm.sh/hook: pre-upgrade"
        self.assertIn(hook, run(*template(), "--set=shrink=true"))
        for values in ("shrink=false", "shrink=true,members=5", "shrink=true,restore=true"):
            self.assertNotIn(hook, run(*template(), "--set", values))

    def test_a_parent_chart_can_switch_it_and_name_its_objects(self) -> None:
        parent = self.directory / "shop"
        run("helm", "create", parent)
        run("tar", "-xf", package("*-chart.tgz"), "-C", parent / "charts")
        own = ("enabled=true", "fullnameOverride=locks", "tls.peerSecret=members")
        rendered = run("helm", "template", "shop", parent, *(f"--set=ringfence.{it}" for it in own))
        objects = re.findall(r"(?m)^kind: (.*)\nmetadata:\n  name: (.*)", rendered)
        self.assertCountEqual(objects, set(objects))
        self.assertIn(("StatefulSet", "locks"), objects)

        everything = ("--values", EVERYTHING, "--set=fullnameOverride=locks")
        for values in ("--set=restore=true", "--set=shrink=true"):
            self.assertNotIn("shop", run(*template("shop"), *everything, values))

    def test_the_chart_knows_exactly_the_servers_keys(self) -> None:
        run("tar", "-xf", package("*-linux-*.tar.gz"), "-C", self.directory, "--wildcards", "*/bin")
        (server,) = self.directory.glob("*/bin/ringfenced")
        flags = run(server, "--help").split("Configuration keys:")[1]
        keys = [flag.replace("-", "_") for flag in re.findall(r"(?m)^ +--([\w-]+)", flags)]
        listed = run("tar", "-xOf", package("*-chart.tgz"), "ringfence/files/keys.txt")
        self.assertCountEqual(listed.split(), keys, "update packaging/chart/files/keys.txt")


class Recipes(Case):
    def test_install_back_up_resize_and_restore(self) -> None:
        image = Image(self.directory)
        self.api = ApiServer(self, image)
        self.node = Node(self, image, self.api)
        self.api.kubectl("apply", "--dry-run=server", "-f", ROOT / "cluster/kubernetes")
        self.install()
        certificates = self.api.get("secret", "ringfence-peer-generated")["data"]
        self.turn_roles_on_again()
        self.check_monitoring()
        self.refuse_a_risky_roll()
        self.readdress()
        self.listen_on_both_families()
        backup = self.back_up()
        self.grow()
        self.shrink()
        self.inspect(backup)
        self.keep_the_volumes_if_helm_would_refuse(backup)
        self.restore(backup)
        self.assertEqual(self.api.get("secret", "ringfence-peer-generated")["data"], certificates)

    def helm(self, verb: str, *options: str | Path) -> list[str | Path]:
        # No controller runs the hook's job, so helm would wait for ever.
        return ["helm", verb, "ringfence", package("*-chart.tgz"), "--no-hooks", *options]

    def upgrade(self, values: str) -> None:
        run(*self.helm("upgrade", "--reuse-values", "--set", values), env=self.api.env)

    def refused(self, values: str) -> str:
        return refusal(*self.helm("upgrade", "--reuse-values", "--set", values), env=self.api.env)

    def ringfence(self, *words: str) -> str:
        return run(*self.node.shells[1], *MACHINE, *words)

    def change(self, *words: str) -> None:
        """Changes the membership. The leader refuses while a member hasn't caught up."""

        def accepted() -> bool:
            done = attempt(*self.node.shells[1], *MACHINE, "--json", "cluster", *words)
            if done.returncode:
                self.assertRegex(done.stderr, "LEARNER_LAGS|QUORUM_AT_RISK|MEMBERS_CHANGING")
            return not done.returncode

        wait_for(" ".join(words), accepted)

    def check(self, voters: int) -> None:
        """Waits for the voters. No member may have warned of a second cluster."""
        members = ("--json", "cluster", "members")
        wait_for("the voters", lambda: self.ringfence(*members).count('"voter":true') == voters)
        self.assertEqual(self.ringfence("kv", "get", "colour").strip(), "blue")
        for member in self.node.members.values():
            self.assertNotIn("second cluster", member.output())

    def install(self) -> None:
        jaas = 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_a="b"; };'
        (self.directory / "jaas.conf").write_text(jaas, encoding="utf-8")
        key = run("openssl", "genpkey", "-algorithm", "ed25519")
        run("openssl", "pkey", "-pubout", "-out", self.directory / "issuer.pem", input=key)
        for heading in ("TLS", "Roles", "Files for settings"):
            run("bash", "-ec", documented(heading), cwd=self.directory, env=self.api.env)
        for kind in ("PodMonitor", "PrometheusRule"):
            self.api.define("monitoring.coreos.com", kind)
        generated = "--set=tls.peerSecret="
        run(*self.helm("install", "--values", EVERYTHING, generated), env=self.api.env)
        for pod in range(3):
            self.node.start(pod)
        self.node.await_ready(0, 1, 2)
        for port in self.api.get("service", "ringfence")["spec"]["ports"]:
            socket.create_connection((f"{self.network}.1", port["targetPort"])).close()

        hooks = run("helm", "get", "hooks", "ringfence", env=self.api.env)
        self.api.kubectl("create", "-f", "-", input=hooks)
        # Each upgrade runs it again.
        for _ in range(2):
            self.node.run_job(self.api.get("job", "ringfence-roles"))
        put = ("kv", "put", "colour", "blue")
        self.assertIn("may not", refusal(*self.node.shells[0], "ringfence", "--timeout=2m", *put))
        self.ringfence(*put)
        self.check(voters=3)

    def turn_roles_on_again(self) -> None:
        """A closed port refuses the job for roles, so the first pod acts although users exist."""
        self.ringfence("access", "off")
        self.node.roll(0)
        wait_for("roles", lambda: '"enforced":true' in self.ringfence("--json", "access", "status"))

    def check_monitoring(self) -> None:
        rules = self.directory / "rules.json"
        spec = self.api.get("prometheusrule", "ringfence")["spec"]
        rules.write_text(json.dumps(spec), encoding="utf-8")
        self.assertRegex(run("promtool", "check", "rules", rules), r"SUCCESS: \d\d rules")
        dashboard = self.api.get("configmap", "ringfence-dashboard")["data"]["ringfence.json"]
        self.assertIn("panels", json.loads(dashboard))

    def report_pods(self, replicas: int, ready: int) -> None:
        """Sets the StatefulSet's status, as its controller would."""
        status = json.dumps({"status": {"replicas": replicas, "readyReplicas": ready}})
        self.api.kubectl("patch", "statefulset/ringfence", "--subresource=status", "-p", status)

    def refuse_a_risky_roll(self) -> None:
        self.report_pods(3, ready=0)
        self.assertIn("delete pods -l app=ringfence", self.refused("shrink=false"))
        self.report_pods(3, ready=2)
        (force,) = re.findall(r"Only 2 of 3 .* (forceRevision=\d+)", self.refused("shrink=false"))
        self.upgrade(force)
        self.assertIn("Only 2 of 3", self.refused("shrink=false"))
        self.report_pods(3, ready=3)

    def readdress(self) -> None:
        """Gives a member the short client addresses of version 0.3.0, and upgrades it."""
        self.node.stop(1)
        hosts = {pod + 1: f"ringfence-{pod}.ringfence-members" for pod in range(3)}
        short = ",".join(f"{member}={host}:7601/{host}:7611" for member, host in hosts.items())
        run(*self.node.shells[1], "ringfenced", "readdress", "--node-id=2", f"--members={short}")
        for readdress, long_names in (("false", 0), ("true", 3)):
            self.upgrade(f"readdress={readdress}")
            self.node.start(1)
            self.node.await_ready(1)
            members = self.ringfence("--json", "cluster", "members")
            self.assertEqual(members.count("-members.prod.svc:7601"), long_names)
            self.node.stop(1)
        self.upgrade("readdress=false")
        self.node.start(1)
        self.node.await_ready(1)

    def listen_on_both_families(self) -> None:
        """Runs a pod in a network of its own, which has only loopback and an IPv6 address."""
        spec = self.api.get("statefulset", "ringfence")["spec"]["template"]["spec"]
        spec["volumes"].append({"name": "data", "emptyDir": {}})
        _, command = self.node.admit("ringfence-0", spec, "0.0.0.0")
        network = 'ip link set lo up && ip address add fd00::1/128 dev lo nodad && exec "$@"'
        pod = self.start("unshare", "--net", "sh", "-c", network, "sh", *command)
        pod.says("clients are served")
        for port in spec["containers"][0]["ports"]:
            for host in ("127.0.0.1", "fd00::1"):
                connect = f": <>/dev/tcp/{host}/{port['containerPort']}"
                run("nsenter", "--net", f"--target={pod.child.pid}", "bash", "-c", connect)
        pod.stop()

    def inspect(self, backup: Path) -> None:
        """Verifies the backup and the settings with the manual's pod, before any volume goes."""
        # No kubelet would end the recipe's wait.
        create = documented("Restoring").split("kubectl wait")[0] + ")"
        run("bash", "-ec", create, cwd=package("*-chart.tgz").parent, env=self.api.env)
        spec = self.api.get("pod", "ringfence-backups")["spec"]
        reader, _ = self.node.admit("reader", spec, "0.0.0.0")
        with backup.open("rb") as file:
            self.assertIn("whole", run(*reader, "ringfence", "backup", "inspect", "-", stdin=file))
        checked = run(*reader, "ringfenced", "--check-config")
        for setting in ("134217728", "/etc/ringfence/peer/tls.crt", "ringfence-logins/issuer.pem"):
            self.assertIn(setting, checked)

    def keep_the_volumes_if_helm_would_refuse(self, backup: Path) -> None:
        """Runs the manual's step that deletes, with a kubectl that only names its command."""
        shutil.copy(package("*-chart.tgz"), self.directory)
        shutil.copy(backup, self.directory / "today.backup")
        functions = documented("Kubernetes", 1) + 'kubectl() { echo "kubectl $*"; exit; }\n'
        step = ("bash", "-c", functions + documented("Restoring", 1))
        place = {"cwd": self.directory, "env": self.api.env}

        # Helm doesn't own the pod that an unfinished first step has left.
        refused = attempt(*step, **place)
        self.assertIn("ringfence-backups", refused.stderr)
        self.assertEqual(refused.stdout, "")
        self.api.kubectl("delete", "pod", "ringfence-backups")
        self.report_pods(3, ready=0)
        self.assertIn("kubectl delete statefulset", run(*step, **place))
        self.report_pods(3, ready=3)

    def back_up(self) -> Path:
        directory = self.node.claim("ringfence-backups/ringfence.prod")
        for year in (2001, 2002):
            (directory / f"{year}0101T000000Z.backup").touch()
        self.node.run_job(self.api.get("cronjob", "ringfence-backup")["spec"]["jobTemplate"])
        older, newest = sorted(directory.iterdir())
        self.assertEqual(older.name[:4], "2002")
        return newest

    def grow(self) -> None:
        self.upgrade("members=5")
        for pod in (3, 4):
            self.node.start(pod).says("clients are served")
        for pod in (3, 4):
            host = f"ringfence-{pod}.ringfence-members"
            addresses = (f"--client={host}.prod.svc:7601", f"--peer={host}:7611")
            self.change("add", str(pod + 1), *addresses)
            self.change("promote", str(pod + 1))
        # The first three still have the old list.
        self.check(voters=5)
        self.node.stop(0, lose_disk=True)
        self.node.start(0)
        self.node.await_ready(0)
        self.check(voters=5)

    def shrink(self) -> None:
        self.assertIn("ringfence cluster remove", self.refused("members=3"))
        # This is the job that the first revision left for a rollback.
        check = self.api.get("job", "ringfence-check-members-before-rollback")
        _, command = self.node.admit("job", check["spec"]["template"]["spec"], "")
        self.assertIn("Member 4 is still in the cluster", refusal(*command))
        for member in ("5", "4"):
            self.change("remove", member)
        self.upgrade("members=3,shrink=true")
        self.node.stop(4, 3, lose_disk=True)
        self.node.roll(2)
        self.check(voters=3)

    def restore(self, backup: Path) -> None:
        self.assertIn("another name", self.refused("restore=true"))
        self.assertIn("only a restore renames", self.refused("cluster=second"))
        self.assertIn("must stop", self.refused("cluster=second,restore=true"))
        self.api.kubectl("delete", "statefulset", "ringfence")
        self.node.stop(0, 1, 2, lose_disk=True)
        self.upgrade("cluster=second,restore=true")
        self.assertTrue(self.api.get("cronjob", "ringfence-backup")["spec"]["suspend"])
        first = self.node.start(0)
        for pod in (1, 2):
            self.node.start(pod).says("clients are served")
        first.says("waiting for /var/lib/ringfence/restore.backup")
        self.assertFalse(succeeds(*self.node.shells[1], "ringfence-healthy"))

        reader, _ = self.node.admit("reader", self.api.get("pod", "ringfence-backups")["spec"], "")
        path = f"/backups/ringfence.prod/{backup.name}"
        copy = self.directory / "copy"
        upload = "cd /var/lib/ringfence && cat >upload && mv upload restore.backup"
        options = "echo --lock-wait 0 >/var/lib/ringfence/restore.backup.options"
        run(*self.node.shells[0], "sh", "-c", options)
        # The first upload is cut short.
        for read, result in (("head -c 100", "waiting for another"), ("cat", "is ready on")):
            run("sh", "-c", f'"$@" >{copy}', "sh", *reader, *read.split(), path)
            with copy.open("rb") as file:
                run(*self.node.shells[0], "sh", "-c", upload, stdin=file)
            first.says(result)
        self.node.await_ready(0, 1, 2)
        self.check(voters=3)

        # The operator forgets to turn the restore off, and the first pod loses its disk.
        self.node.stop(0, lose_disk=True)
        self.node.start(0).says("rejoins without a backup")
        self.node.await_ready(0)
        self.check(voters=3)
        self.upgrade("restore=false")
