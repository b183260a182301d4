"""The scripts of the Kafka-compatible image, in its root file system and in namespaces of their own, without an engine."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

import pytest

from support.paths import ROOT
from support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.root]

DEPLOY = ROOT / "deploy"
ENTER = """
mount --bind "$OTTLA_BIN" usr/bin/ottla
mount --rbind /dev dev
mount -t proc proc proc
busybox ip link set lo up
exec chroot . /usr/bin/env -i PATH=/usr/bin OTTLA_KAFKA_ENV=true bash -exc "cd /home/appuser; $1"
"""
READY = "ottla healthcheck --address localhost:9092 --wait 60000"


@unittest.skipUnless(os.geteuid() == 0 and all(map(shutil.which, ["busybox", "nc.openbsd", "pgrep"])), "needs root, BusyBox and netcat")
class Image(unittest.TestCase):
    def setUp(self) -> None:
        if subprocess.run(["unshare", "--mount", "--net", "true"], check=False).returncode:
            self.skipTest("needs namespaces")
        context = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.root, self.binary = context / "system", Path(os.environ["OTTLA_BIN"]).resolve()
        for directory in ("dev", "proc"):
            (self.root / directory).mkdir(parents=True)
        subprocess.run([DEPLOY / "copy-libraries.sh", self.binary, self.root], check=True)
        subprocess.run([DEPLOY / "kafka-image/root-file-system.sh", context], check=True)
        shutil.copytree(context / "writable", self.root, symlinks=True, dirs_exist_ok=True)
        (self.root / "usr/bin/ottla").touch()
        (self.root / "etc/hosts").write_text("127.0.0.1 localhost\n")

    def run_container(self, script: str) -> None:
        """Every command of the script must succeed. All processes end with it."""
        command = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "sh", "-ec", ENTER, "-", script]
        environment = os.environ | {"OTTLA_BIN": str(self.binary)}
        done = subprocess.run(command, cwd=self.root, env=environment, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_a_script_may_format_with_a_new_id_at_each_start(self) -> None:
        for variable, expected in [("KAFKA_LOG_DIRS=/tmp/logs", "first"), ("CLUSTER_ID=own", "own")]:
            for given in ("first", "second"):
                self.run_container(f"""
                    export {variable}
                    kafka-storage format --ignore-formatted -t {given} -c /etc/kafka/kafka.properties
                    kafka-server-start.sh -daemon /etc/kafka/kafka.properties
                    ./opt/kafka/bin/kafka-cluster.sh cluster-id -b localhost:9092 | grep -x 'Cluster ID: {expected}'""")

    def test_a_node_among_several_rejects_the_volume_of_another_cluster(self) -> None:
        self.run_container("""
            export KAFKA_NODE_ID=1 KAFKA_PROCESS_ROLES=controller KAFKA_LISTENERS=CONTROLLER://localhost:9093 KAFKA_LOG_DIRS=/tmp/logs
            export KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9093,2@localhost:9193
            format() { kafka-storage format --ignore-formatted -t $1 -c /etc/kafka/kafka.properties; }
            format first
            format first
            ! format second""")

    def test_the_probe_and_the_init_scripts_of_bitnami(self) -> None:
        (self.root / "docker-entrypoint-initdb.d").mkdir()
        (self.root / "docker-entrypoint-initdb.d/count.sh").write_text("echo ran >>/tmp/runs")
        for _ in range(2):
            self.run_container(f"/run.sh & {READY}; pgrep -f kafka | grep -x $!")
        self.assertEqual((self.root / "tmp/runs").read_text(), "ran\n")
        self.run_container(r"""
            . /opt/bitnami/scripts/libkafka.sh
            KAFKA_CONF_FILE=/tmp/file
            printf 'a=placeholder\nnode.id=1' >/tmp/file
            kafka_server_conf_set node.id 2
            replace_in_file /tmp/file 'place[a-z]+' b/c""")
        self.assertEqual((self.root / "tmp/file").read_text(), "a=b/c\nnode.id=2\n")

    def test_the_health_check_passes_the_variables_to_no_other_program(self) -> None:
        self.run_container(f"""
            KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9000 KAFKA_SSL_KEY_PASSWORD=hidden /run.sh &
            {READY.replace("9092", "9000")}
            BASH_XTRACEFD=3 bash -x /etc/kafka/docker/healthcheck 3>/tmp/trace""")
        commands = [line.split()[1] for line in (self.root / "tmp/trace").read_text().splitlines() if "hidden" in line]
        self.assertEqual([command for command in commands if "=" not in command], ["export"])

    def test_the_console_tools_trust_the_cas_of_the_system(self) -> None:
        self.run_container(f"""
            ottla certificates create-authority --authority ca
            ottla certificates issue --authority ca --node 1 --host localhost --out store.pem
            cp ca/ca.pem /etc/ssl/certs/ca-certificates.crt
            KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092,SSL://localhost:9094 KAFKA_SSL_KEYSTORE_LOCATION=store.pem /run.sh &
            {READY}
            echo security.protocol=SSL >client
            echo record | kafka-console-producer --bootstrap-server localhost:9094 --topic orders --producer.config client""")
