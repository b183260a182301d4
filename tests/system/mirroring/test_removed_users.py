"""The removal of a SCRAM user follows a link between two Ottla clusters, in both directions."""

import json
import shutil

from support.site import Site
from support.waiting import wait_for

SETTINGS = {"super.users": "User:ANONYMOUS;User:admin"}


def users(site: Site) -> set[str]:
    return {row["user"] for row in json.loads(site.ottla("users", "list", "--output", "json"))}


def lose_volumes(site: Site) -> None:
    """The chart gives a cluster the same id again after its volumes were lost."""
    site.stop()
    identity = dict(line.split("=") for line in (site.data / "meta.properties").read_text().splitlines() if "=" in line)
    shutil.rmtree(site.data)
    site.format(identity["cluster.id"])
    site.start()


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

        west.pause()
        lose_volumes(east)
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


def test_a_source_that_returns_empty_leaves_the_standby_protected() -> None:
    settings = SETTINGS | {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    with Site(settings) as east, Site(settings) as west:

        def compare_again() -> None:
            west.pause()
            west.mirror("resume")

        def acls() -> set[str]:
            return {row["name"] for row in json.loads(west.ottla("acls", "list", "--output", "json"))}

        east.create("orders")
        east.ottla("acls", "add", "--principal", "User:app", "--operation", "read", "--topic", "orders", "--group", "billing")
        east.ottla("quotas", "set", "--user", "app", "producer_byte_rate=1000")
        east.ottla("configs", "alter", "--group", "billing", "--set", "share.delivery.count.limit=7")
        west.link(east)
        wait_for("the group's setting", lambda: "share.delivery.count.limit" in west.ottla("apply", "--export"))

        west.pause()
        lose_volumes(east)
        east.create("new")
        reads_new = ["--principal", "User:app", "--operation", "read", "--topic", "new"]
        east.ottla("acls", "add", *reads_new)
        west.mirror("resume")
        west.wait_for_status("that the source lacks stay here")
        assert acls() == {"orders", "billing", "new"}

        # The link now has a topic that the source has too, and follows a revocation for it.
        east.ottla("acls", "remove", *reads_new)
        compare_again()
        wait_for("the revocation", lambda: "new" not in acls())
        assert acls() == {"orders", "billing"}
        exported = west.ottla("apply", "--export")
        assert "producer_byte_rate" in exported and "share.delivery.count.limit" in exported

        west.ottla("topics", "delete", "orders")
        compare_again()
        wait_for("the link to follow the source again", lambda: acls() == set())


def test_a_failover_of_only_the_lost_topics_keeps_what_their_clients_need() -> None:
    settings = SETTINGS | {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    with Site(settings) as east, Site(settings) as west:
        east.create("orders")
        east.ottla("acls", "add", "--principal", "User:app", "--operation", "read", "--topic", "orders", "--group", "billing")
        east.ottla("quotas", "set", "--user", "app", "producer_byte_rate=1000")
        east.ottla("configs", "alter", "--group", "billing", "--set", "share.delivery.count.limit=7")
        west.link(east)
        wait_for("the group's setting", lambda: "share.delivery.count.limit" in west.ottla("apply", "--export"))

        west.pause()
        lose_volumes(east)
        east.create("new")
        west.mirror("resume")
        west.wait_for_status("that the source lacks stay here")
        west.mirror("failover", "--topics", "orders", "--yes")

        # A round copies the groups' settings last.
        west.pause()
        east.ottla("configs", "alter", "--group", "later", "--set", "share.auto.offset.reset=earliest")
        west.mirror("resume")
        wait_for("the next round", lambda: "share.auto.offset.reset" in west.ottla("apply", "--export"))
        assert {row["name"] for row in json.loads(west.ottla("acls", "list", "--output", "json"))} == {"orders", "billing"}
        exported = west.ottla("apply", "--export")
        assert "producer_byte_rate" in exported and "share.delivery.count.limit" in exported
