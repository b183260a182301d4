"""Apache Kafka's jars, which come from Maven Central once, and programs that use them."""

import fcntl
import functools
import subprocess
from pathlib import Path
from xml.etree import ElementTree

from support.paths import ROOT, TARGET

# The codecs, RocksDB and SQLite load native libraries.
JAVA = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "--enable-native-access=ALL-UNNAMED"]
# The benchmarks keep the same jars here.
FOLDER = TARGET / "bench"
BROKER_POM, CLIENT_POM = "bench/kafka/pom.xml", "tests/clients/java/pom.xml"


def install(*command: object) -> None:
    """Runs a shell function of requirements.sh or jars.sh. The lock keeps pytest's workers from downloading the same files."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    script = '. scripts/requirements.sh; . bench/kafka/jars.sh; require java javac mvn; "$@"'
    with open(FOLDER / "jars.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        subprocess.run(["bash", "-ec", script, "-", *map(str, command)], cwd=ROOT, check=True)


@functools.cache
def broker_jars(version: str) -> Path:
    folder = FOLDER / f"kafka-{version}"
    install("fetch_jars", BROKER_POM, folder, f"-Dkafka.version={version}")
    return folder / "libs"


@functools.cache
def broker_and_tools(version: str) -> str:
    """A class path with that version's tools, which can reset a share group to an offset."""
    tools = FOLDER / f"kafka-{version}/tools"
    artifact = [f"-Dartifact=org.apache.kafka:kafka-tools:{version}", f"-DoutputDirectory={tools}"]
    install("again", "mvn", "--batch-mode", "--quiet", "--file", BROKER_POM, "dependency:copy", *artifact)
    return f"{broker_jars(version)}/*:{tools}/*"


@functools.cache
def client_jars() -> Path:
    """The clients, Streams, the tools and the broker in the version that tests/clients uses."""
    folder = FOLDER / f"kafka-tools-{ElementTree.parse(ROOT / CLIENT_POM).findtext('.//{*}kafka.version')}"
    install("fetch_jars", CLIENT_POM, folder)
    return folder / "libs"


def client_program(source: Path, *arguments: object) -> list[str]:
    """The command that compiles and runs one source file with the clients."""
    return [*JAVA, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", f"{client_jars()}/*", str(source), *map(str, arguments)]
