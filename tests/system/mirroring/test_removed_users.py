"""The removal of a SCRAM user follows a link between two Ottla clusters, in both directions."""

import json
import shutil

from support.site import Site

SETTINGS = {"super.users": "User:ANONYMOUS;User:admin"}


def users(site: Site) -> set[str]:
    return {row["user"] for row in json.loads(site.ottla("users", "list", "--output", "json"))}


def test_a_removal_reaches_the_standby_and_outlasts_a_failback() -> None:
    with Site(SETTINGS, users=["eve"]) as east, Site(SETTINGS, users=["eve"]) as west:
        (password := east.root / "password").write_text("secret")
        shared = ["admin", "app", "leaver", "late-leaver"]
        for site, names in ((east, [*shared, "uncopied"]), (west, [*shared, "own"])):
            for name in names:
                site.ottla("users", "set-password", name, "--password-file", password)
        east.create("orders")
        west.link(east)
        west.wait_for_status('user "uncopied"')

        # The link remembers the users while it does not run, and compares them as soon as it resumes.
        west.pause()
        for name in ("leaver", "admin"):
            east.ottla("users", "remove", name)
        west.stop()
        west.start()
        west.mirror("resume")
        west.wait_for_status('user "admin": the source no longer has it, but it stays here (it is in super.users)')
        assert users(west) == {"admin", "app", "late-leaver", "own"}

        west.mirror("failover", "--yes")
        west.ottla("users", "remove", "late-leaver")
        assert 'user "late-leaver" is removed' in west.turn("failback", east, "--yes")
        assert users(east) == {"app", "uncopied"}


def test_a_source_that_returns_empty_takes_no_user_away() -> None:
    with Site() as east, Site() as west:
        (password := east.root / "password").write_text("secret")
        for site, name in ((east, "app"), (east, "uncopied"), (west, "app")):
            site.ottla("users", "set-password", name, "--password-file", password)
        east.create("orders")
        west.link(east)
        west.wait_for_status('user "uncopied"')

        # The chart gives a cluster the same id again after its volumes were lost.
        west.pause()
        east.stop()
        identity = dict(line.split("=") for line in (east.data / "meta.properties").read_text().splitlines() if "=" in line)
        shutil.rmtree(east.data)
        east.format(identity["cluster.id"])
        east.start()
        east.create("new")
        west.mirror("resume")
        west.wait_for_status("the source had lost the link's topics too")

        # The link now has a topic that the source has too.
        east.ottla("users", "set-password", "later", "--password-file", password)
        west.pause()
        west.mirror("resume")
        west.wait_for_status('user "later"')
        assert "the source had lost the link's topics too" in west.mirror("status", succeeds=None)
        assert users(west) == {"app"}
