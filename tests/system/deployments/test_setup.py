"""`ottla init` and `ottla setup`, with each machine as a folder and a loopback address. tests/deploy/runbooks.py has real systemd units."""

import getpass
import json
import os
import random
import shutil
import ssl
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka import Producer

from support.launcher import Launcher
from support.waiting import TIMEOUT, wait_for

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs all of 127.0.0.0/8")


class Machines(Launcher):
    """The ports are fixed, so each test has its own addresses."""

    def __init__(self):
        super().__init__()
        self.network = f"127.{random.SystemRandom().randint(1, 254)}.{random.SystemRandom().randint(0, 255)}"
        self.folder = self.root / "prod"
        self.first_machines = [f"--machine={self.host(machine)}=rack-{machine}" for machine in (1, 2, 3)]

    def launch(self):
        self.init(*self.first_machines)

    def server_command(self, config):
        # A broker that stalls on a busy machine must not lose its id to a duplicate, which must keep trying.
        return [*super().server_command(config), "--set", "broker.session.timeout.ms=120000"]

    def host(self, machine):
        return f"{self.network}.{machine}"

    def ottla(self, *arguments, check=True, text=""):
        environment = {key: value for key, value in os.environ.items() if not key.startswith("OTTLA_")}
        environment |= {"XDG_CONFIG_HOME": str(self.root / "home"), "OTTLA_PROFILE": "prod" * (arguments[0] != "init")}
        command = [self.binary, *map(str, arguments)]
        result = subprocess.run(command, input=text, env=environment, capture_output=True, text=True, check=False, umask=0o077)
        assert result.returncode == 0 or not check, result.stdout + result.stderr
        return result

    def init(self, *options, check=True):
        return self.ottla("init", self.folder, *options, check=check)

    def bundle(self, machine):
        return (self.folder / f"{self.host(machine)}.bundle").read_text()

    def etc(self, machine):
        return self.root / f"machine-{machine}/etc"

    def data(self, machine):
        return self.root / f"machine-{machine}/data"

    def setup(self, machine, *options, bundle=None, check=True):
        places = ["--config-dir", self.etc(machine), "--data-dir", self.data(machine), "--user", getpass.getuser()]
        return self.ottla("setup", "-", "--no-start", *places, *options, text=bundle or self.bundle(machine), check=check)

    def refusal(self, machine, *options, bundle=None):
        before = contents(self.root / f"machine-{machine}")
        result = self.setup(machine, *options, bundle=bundle, check=False)
        assert result.returncode == 1
        assert contents(self.root / f"machine-{machine}") == before
        return result.stderr

    def start(self, machine):
        self.spawn(100 + machine, self.etc(machine) / "controller.properties")
        self.spawn(machine, self.etc(machine) / "broker.properties")

    def may_bootstrap(self, machine):
        directory = self.data(machine) / "controller"
        assert (directory / "joins-quorum").exists() != (directory / "first-credentials").exists()
        return (directory / "first-credentials").exists()

    def wait_for_doctor(self):
        def is_healthy():
            report = json.loads(self.ottla("doctor", "--json", check=False).stdout)
            # Low free space depends on the machine that runs the test.
            return not report["unchecked"] and all(found["problem"].endswith("% free.") for found in report["findings"])

        wait_for("the doctor to pass", is_healthy)

    def voters(self):
        rows = json.loads(self.ottla("quorum", "status", "--output=json").stdout)
        return {row["node"]: row["address"] for row in rows if row["role"] != "observer"}

    def scrape(self, machine):
        files = self.folder / "prometheus"
        context = ssl.create_default_context(cafile=files / "ca.pem")
        context.load_cert_chain(files / "prometheus.pem")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
        with opener.open(f"https://{self.host(machine)}:19092/metrics") as response:
            return response.read().decode()


def contents(folder: Path):
    return {path: (path.read_bytes(), path.stat().st_mode) for path in folder.rglob("*") if path.is_file()}


@pytest.fixture
def machines():
    with Machines() as created:
        yield created


def test_repeating_either_command_changes_nothing(machines):
    machines.setup(1)
    with (machines.etc(1) / "broker.properties").open("a") as file:
        file.write("num.partitions=7\n")
    administrator = machines.folder / "admin.properties"
    administrator.write_text(administrator.read_text().replace('password="', 'password="changed'))
    before = contents(machines.root)
    machines.init(*machines.first_machines)
    machines.setup(1)
    assert contents(machines.root) == before


def test_only_the_owner_can_read_secrets(machines):
    machines.setup(1)
    for path, (text, mode) in contents(machines.root).items():
        if b"PRIVATE KEY" in text or b'username="admin"' in text:
            assert mode & 0o077 == 0, path
    assert (machines.etc(1) / "ca.pem").stat().st_mode & 0o777 == 0o644


def test_a_machine_may_bootstrap_only_once(machines):
    machines.setup(1)
    assert machines.may_bootstrap(1)
    shutil.rmtree(machines.data(1))
    machines.setup(1)
    assert not machines.may_bootstrap(1)
    machines.init("--replace", f"{machines.host(3)}={machines.host(5)}")
    machines.setup(5)
    assert not machines.may_bootstrap(5)
    assert not (machines.folder / f"{machines.host(3)}.bundle").exists()


def test_a_wrong_first_address_is_explained(machines):
    # Reserved for documentation. It is only bound, never contacted.
    elsewhere = machines.bundle(3).replace(machines.host(3), "192.0.2.1")
    assert "If the cluster has never run" in machines.refusal(3, bundle=elsewhere)
    assert "If the cluster has never run" in machines.init("--replace", f"{machines.host(3)}={machines.host(5)}").stdout
    assert "If the cluster has never run" not in machines.init("--replace", f"{machines.host(2)}={machines.host(6)}").stdout


def test_a_removal_can_be_repeated_and_says_how_to_keep_the_machine_out(machines):
    machines.init("--add", f"{machines.host(4)}=rack-1")
    for _ in range(2):
        assert "systemctl disable --now ottla-broker" in machines.init("--remove", machines.host(4)).stdout
    assert "not one of the machines" in machines.init("--remove", machines.host(44), check=False).stderr


def test_a_disk_that_is_not_mounted_is_not_replaced(machines):
    # A link to another file system stands for the mount, which would need root.
    data = machines.data(1)
    data.parent.mkdir()
    with tempfile.TemporaryDirectory(dir="/dev/shm") as disk:
        if Path(disk).stat().st_dev == data.parent.stat().st_dev:
            pytest.skip("needs two file systems")
        data.symlink_to(disk)
        machines.setup(1)
        shutil.rmtree(data / "controller")
        assert "formatted" in machines.setup(1).stdout
    data.unlink()
    data.mkdir()
    assert "is not mounted" in machines.refusal(1)
    assert "is not mounted" in machines.refusal(1, "--force")
    assert "is not mounted" in machines.refusal(1, "--force", bundle=machines.bundle(2))
    assert "formatted" in machines.setup(1, "--forget-disks").stdout
    assert not machines.may_bootstrap(1)


def test_data_is_never_formatted(machines):
    (machines.data(1) / "controller/__cluster_metadata-0").mkdir(parents=True)
    assert "has no meta.properties" in machines.refusal(1, "--force")

    machines.setup(2)
    assert "this is machine 2" in machines.refusal(2, bundle=machines.bundle(3))
    assert "belongs to node 102" in machines.refusal(2, "--force", bundle=machines.bundle(3))
    machines.ottla("init", machines.root / "other", *machines.first_machines)
    other = (machines.root / f"other/{machines.host(2)}.bundle").read_text()
    assert "belongs to cluster" in machines.refusal(2, "--force", bundle=other)

    machines.etc(3).mkdir(parents=True)
    (machines.etc(3) / "broker.properties").write_text(f"log.dirs={machines.data(2)}/controller\n")
    assert "configures a node that has data" in machines.refusal(3, "--force")


def test_formatting_writes_through_no_link(machines):
    other = machines.root / "other"
    other.write_text("kept")
    (machines.data(1) / "controller").mkdir(parents=True)
    for name in ("meta.properties.tmp", "first-credentials"):
        (machines.data(1) / "controller" / name).symlink_to(other)
    machines.setup(1)
    assert other.read_text() == "kept"


def test_a_wrong_bundle_changes_nothing(machines):
    first = machines.bundle(1)
    machines.init("--renew")
    machines.setup(1)
    assert "Use the current bundle" in machines.refusal(1, bundle=first)
    assert "incomplete" in machines.refusal(1, bundle=first[:1000])
    machines.init("--new-ca", "trust")
    machines.init("--new-ca", "issue")
    assert "missed a step" in machines.refusal(1)
    machines.setup(1, "--force")
    # Reserved for documentation. It is only bound, never contacted.
    elsewhere = machines.bundle(2).replace(machines.host(2), "192.0.2.1")
    assert "not an address or a name of this machine" in machines.refusal(2, bundle=elsewhere)


def test_init_never_makes_a_second_cluster_by_mistake(machines):
    assert "other machines" in machines.init(*machines.first_machines[:2], "--machine=other=d", check=False).stderr
    assert "has no cluster.json" in machines.ottla("init", machines.root / "prdo", "--renew", check=False).stderr
    assert "profile prod exists" in machines.ottla("init", machines.root / "a/prod", *machines.first_machines, check=False).stderr
    assert not (machines.root / "prdo").exists()
    assert not (machines.root / "a").exists()
    (machines.folder / "cluster.json").unlink()
    before = contents(machines.folder)
    assert "Restore that file" in machines.init(*machines.first_machines, check=False).stderr
    assert contents(machines.folder) == before


def test_a_machine_with_a_new_address_keeps_its_data_and_settings(machines):
    machines.setup(3)
    file, data = machines.etc(3) / "broker.properties", contents(machines.data(3))
    file.write_text(file.read_text() + "num.partitions=7\n")
    machines.init("--replace", f"{machines.host(3)}={machines.host(55)}")
    expected = file.read_text().replace(f"{machines.host(3)}:", f"{machines.host(55)}:")
    machines.setup(3, bundle=machines.bundle(55))
    assert (file.read_text(), contents(machines.data(3))) == (expected, data)


def test_a_cluster_outlives_a_machine_and_its_certificates(machines):
    for machine in (1, 2, 3):
        machines.setup(machine)
        machines.start(machine)
    machines.wait_for_doctor()
    machines.ottla("topics", "create", "orders")
    machines.ottla("users", "set-password", "billing", text="secret")
    machines.ottla("acls", "add", "--principal=User:billing", "--operation=write", "--topic=orders")
    clients = machines.folder / "clients"
    template = dict(line.split("=", 1) for line in (clients / "librdkafka.properties").read_text().splitlines()[1:])
    producer = Producer(template | {"sasl.username": "billing", "sasl.password": "secret", "ssl.ca.location": str(clients / "ca.pem")})
    wait_for("the application's rights", lambda: producer.list_topics("orders", TIMEOUT).topics["orders"].error is None)
    producer.produce("orders", "first")
    assert producer.flush(TIMEOUT) == 0
    producer.close()
    assert "ottla_metrics_names_withheld 0" in machines.scrape(1)

    # A machine that is installed from scratch cannot know that it has bootstrapped a quorum before.
    machines.kill(2, 102)
    log_length = len(machines.log(102))
    shutil.rmtree(machines.root / "machine-2")
    machines.setup(2)
    machines.start(2)
    wait_for("the new controller to join", lambda: "has joined the quorum" in machines.log(102)[log_length:])
    machines.wait_for_doctor()

    old_bundle = machines.bundle(3)
    machines.kill(3, 103)
    machines.init("--replace", f"{machines.host(3)}={machines.host(5)}")
    machines.setup(5)
    machines.start(5)
    machines.wait_for_doctor()
    voters = machines.voters()
    assert voters == {101: f"{machines.host(1)}:19192", 102: f"{machines.host(2)}:19192", 103: f"{machines.host(5)}:19192"}

    # The old machine gets power again while its successor's broker is down.
    machines.kill(5)
    machines.spawn(3, machines.etc(3) / "broker.properties")
    wait_for("the old broker to be rejected", lambda: "this machine has been replaced" in machines.log(3))
    machines.kill(3)
    machines.spawn(5, machines.etc(5) / "broker.properties")
    machines.wait_for_doctor()

    # The old machine is installed from scratch, with the bundle that had bootstrapped the quorum.
    shutil.rmtree(machines.root / "machine-3")
    machines.setup(3, bundle=old_bundle)
    machines.spawn(103, machines.etc(3) / "controller.properties")
    wait_for("the old machine to give up", lambda: "stays out of the quorum" in machines.log(103))
    assert machines.voters() == voters
    machines.kill(103)

    (machines.etc(2) / "controller.pem").write_text("damaged")
    (machines.etc(1) / "broker.pem").write_text("damaged")
    report = machines.ottla("doctor", "--before-restart", check=False)
    assert report.returncode == 1
    assert f"{machines.etc(2)}/controller.pem" in report.stdout
    assert f"{machines.etc(1)}/broker.pem" in report.stdout
    wait_for("the metric", lambda: 'ottla_certificate_rejected{listener="CLIENTS"} 1' in machines.scrape(1))

    machines.init("--renew")
    for machine in (1, 2, 5):
        machines.setup(machine)
    machines.wait_for_doctor()
    assert ssl.get_server_certificate((machines.host(5), 9092)) in (machines.etc(5) / "broker.pem").read_text()
    assert machines.ottla("consume", "orders", "--from-beginning", "--until", "end").stdout == "first\n"

    machines.init("--new-ca", "trust")
    for machine in (1, 2, 5):
        machines.setup(machine)
    machines.wait_for_doctor()

    # The replaced machine gets power again.
    machines.spawn(33, machines.etc(3) / "broker.properties")
    duplicate = f"A second process at {machines.host(3)}:19092"
    wait_for("the duplicate", lambda: duplicate in machines.ottla("doctor", check=False).stdout)
    report = json.loads(machines.ottla("doctor", "--before-restart", "--json", check=False).stdout)
    assert any(duplicate in found["problem"] for found in report["findings"])
    machines.kill(33)

    machines.init("--new-ca", "issue")
    for machine in (1, 2):
        machines.setup(machine)
    wait_for("the machine that missed a step", lambda: "different issuers" in machines.ottla("doctor", check=False).stdout)
    machines.setup(5)
    wait_for("one issuer", lambda: "different issuers" not in machines.ottla("doctor", check=False).stdout)
