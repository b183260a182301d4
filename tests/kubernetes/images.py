"""Builds images from local programs, and imports them into containerd."""

import hashlib
import json
import tempfile
from pathlib import Path

from commands import ROOT, run


def import_image(tags: list[str], program: str, name: str, *arguments: str) -> None:
    """The image has the stripped program as /usr/local/bin/NAME, and its libraries."""
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        path = f"/usr/local/bin/{name}"
        run("install", "-D", "--strip", program, f"{folder}/root{path}")
        run("install", "-D", "/etc/ssl/certs/ca-certificates.crt", "-t", folder / "root/etc/ssl/certs")
        run(ROOT / "deploy/copy-libraries.sh", program, folder / "root")
        run("tar", "-cf", "layer", "-C", "root", ".", cwd=folder)
        with (folder / "layer").open("rb") as layer:
            digest = hashlib.file_digest(layer, "sha256").hexdigest()
        config = {
            "os": "linux",
            "architecture": run("dpkg", "--print-architecture").strip(),
            "config": {"Entrypoint": [path, *arguments], "User": "65532:65532"},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
        }
        (folder / "config").write_text(json.dumps(config))
        (folder / "manifest.json").write_text(json.dumps([{"Config": "config", "Layers": ["layer"], "RepoTags": tags}]))
        run("tar", "-cf", "image", "manifest.json", "config", "layer", cwd=folder)
        run("ctr", "--namespace=k8s.io", "images", "import", folder / "image")
