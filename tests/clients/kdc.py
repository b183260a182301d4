"""An MIT Kerberos KDC on the loopback interface, with all its files in one folder."""

import os
import socket
import subprocess
from pathlib import Path

from cluster import PATIENCE, wait_until
from own_cluster import free_base_port

REALM = "OTTLA.TEST"
AES = (
    "aes256-cts-hmac-sha1-96",
    "aes128-cts-hmac-sha1-96",
    "aes256-cts-hmac-sha384-192",
    "aes128-cts-hmac-sha256-128",
)
RC4 = "arcfour-hmac"


class Kdc:
    """A running KDC. `environment` makes Kerberos programs use it and nothing else."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._port = free_base_port()
        self.config = self.client_config(AES[0])
        address = f"127.0.0.1:{self._port}"
        (folder / "kdc.conf").write_text(
            f"[realms]\n{REALM} = {{\n"
            f"kdc_listen = {address}\nkdc_tcp_listen = {address}\n"
            f"database_name = {folder}/principals\nkey_stash_file = {folder}/stash\n"
            f"supported_enctypes = {' '.join(f'{name}:normal' for name in AES)}\n}}\n"
            f"[logging]\ndefault = FILE:{folder}/kdc.log\n"
        )
        self.environment = {"KRB5_CONFIG": str(self.config), "KRB5_KDC_PROFILE": str(folder / "kdc.conf")}
        self._run("kdb5_util", "create", "-s", "-P", "master")
        self._process = subprocess.Popen(["krb5kdc", "-n"], env=os.environ | self.environment, stderr=subprocess.DEVNULL)
        wait_until(self._is_listening, "the KDC does not listen")

    def client_config(self, preferred: str) -> Path:
        """A krb5.conf whose clients prefer session keys of this encryption type."""
        path = self._folder / f"krb5-{preferred}.conf"
        path.write_text(
            f"[libdefaults]\ndefault_realm = {REALM}\n"
            "dns_lookup_kdc = false\ndns_lookup_realm = false\ndns_canonicalize_hostname = false\nrdns = false\n"
            "udp_preference_limit = 1\n"
            f"permitted_enctypes = {' '.join(dict.fromkeys([preferred, *AES, RC4]))}\n"
            f"[realms]\n{REALM} = {{\nkdc = 127.0.0.1:{self._port}\n}}\n"
        )
        return path

    def add(self, principal: str, keytab: Path) -> None:
        """Creates a principal and appends its keys to a keytab."""
        self._run("kadmin.local", "addprinc", "-randkey", principal)
        self._run("kadmin.local", "ktadd", "-k", str(keytab), principal)

    def rotate(self, principal: str, keytab: Path, encryption_type: str) -> None:
        """Gives a principal a new key of one type, also for its sessions, and appends it to a keytab."""
        self._run("kadmin.local", "ktadd", "-k", str(keytab), "-e", f"{encryption_type}:normal", principal)
        session_type = AES[0] if encryption_type == RC4 else encryption_type
        self._run("kadmin.local", "setstr", principal, "session_enctypes", session_type)

    def close(self) -> None:
        """Stops the KDC."""
        self._process.terminate()
        self._process.wait(PATIENCE)

    def _run(self, *command: str) -> None:
        environment = os.environ | self.environment
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=PATIENCE, check=False)
        assert done.returncode == 0, f"{command}: {done.stderr}"

    def _is_listening(self) -> bool:
        assert self._process.poll() is None, (self._folder / "kdc.log").read_text()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self._port)) == 0
