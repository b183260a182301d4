"""Restores and mirror links under policies that their topics exceed, and the right to change a policy."""

import json
from pathlib import Path

from support.site import Site, retry_until, values
from tiering.tiered import TIERED, TieringTest

STRICT = "policies: [{prefix: shop., config: {partitions.max: 1, max.retention.ms: 1d, default.retention.ms: 1h}}]"


class Restore(TieringTest):
    def test_a_backup_that_exceeds_its_policy_is_restored_with_it(self) -> None:
        old = self.cluster()
        old.create("shop.orders", [1], TIERED)
        old.create("shop.plain", [1], {"retention.ms": -1})
        old.write("shop.orders", b"kept")
        old.ottla("apply", "-f", "-", text=STRICT)
        self.wait_for_backup_of(b"max.retention.ms")
        old.kill(*old.nodes)

        new = self.cluster()
        # The new cluster's own policy must not block the restore either.
        new.ottla("apply", "-f", "-", text='policies: [{prefix: "", config: {partitions.max: 0}}]')
        restored = new.ottla("tier", "restore")
        print(restored.stdout, restored.stderr, new.ottla("policies", "list", "--violations").stdout)
        self.assertEqual(new.values("shop.orders"), [b"kept"])
        violations = [(row["topic"], row["key"]) for row in new.rows("policies", "list", "--violations", "--prefix", "shop.")]
        self.assertEqual(violations, [("shop.orders", "max.retention.ms"), ("shop.plain", "max.retention.ms"), (None, "partitions.max")])
        self.assertIn("POLICY_VIOLATION", new.fails("topics", "create", "shop.more"))


def policy_file(site: Site, text: str = STRICT) -> Path:
    path = site.root / "policies.yaml"
    path.write_text(text)
    return path


def test_a_link_names_missing_policies_and_ignores_its_own() -> None:
    with Site() as east, Site() as west:
        east.create("shop.orders", {"retention.ms": -1})
        east.create("shop.late", {"retention.ms": -1})
        east.produce("shop.late", values("kept", 3))
        east.ottla("apply", "-f", policy_file(east))
        west.link(east, "--topics", "shop.orders")
        west.wait_for_status('topic policy "shop.": ')
        (warning,) = [line for line in west.mirror("status").splitlines() if "topic policy" in line]
        assert " partitions.max=1 " in warning
        west.ottla("apply", "-f", policy_file(west))
        assert "topic policy" not in west.mirror("status")

        west.ottla("mirror", "create", "late", "--source-servers", east.address, "--topics", "shop.late")
        retry_until("the second mirror", lambda: len(west.read("shop.late")) == 3)
        east.ottla("apply", "-f", policy_file(east, "policies: []"), "--prune", "policies")
        east.ottla("configs", "alter", "--topic", "shop.orders", "--set", "retention.ms=1h")
        for expected in ("3600000", "-1"):
            west.mirror("pause")
            west.mirror("resume")
            retry_until("the source's retention", lambda value=expected: west.configs("shop.orders")["retention.ms"] == value)
            east.ottla("configs", "alter", "--topic", "shop.orders", "--set", "retention.ms=-1")


def test_changing_a_policy_needs_alter_on_the_cluster_and_is_audited() -> None:
    with Site(users=["team"]) as site:
        login = ("-b", site.sasl_address, "--command-config", site.client_file("team"))

        def allow(*operations: str) -> None:
            for operation in operations:
                site.ottla("acls", "add", "--principal", "User:team", "--operation", operation, "--cluster")

        site.create("shop.secret", {"retention.ms": -1})
        assert "cluster" in site.ottla("policies", "list", *login, succeeds=False)
        allow("describe", "alter_configs")
        assert "CLUSTER_AUTHORIZATION_FAILED" in site.ottla("apply", "-f", policy_file(site), *login, succeeds=False)
        allow("alter")
        site.ottla("apply", "-f", policy_file(site), *login)
        listed = site.run(["policies", "list", "--violations", "--output=json", *login], site.address)
        assert json.loads(listed.stdout) == [] and "lacks 1 of the violations" in listed.stderr and listed.returncode == 1

        def is_event(line: str) -> bool:
            return all(text in line for text in ("alter configs", "User:team", "shop.", "max.retention.ms", "86400000"))

        retry_until("the audit event", lambda: any(map(is_event, site.log(1).splitlines())))
