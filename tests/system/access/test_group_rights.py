"""The features that reason about ACLs, when a client has groups as well as a name."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import requests

from access.team import CLAIM_KEY, TeamCluster
from support.site import Site
from support.waiting import TIMEOUT, wait_for
from tiering.tiered import FAST, SECURED, TIERED, TieredCluster

SET_CLAIM = ("configs", "alter", "--cluster", "--set", f"{CLAIM_KEY}=groups")
DELETE_CLAIM = ("configs", "alter", "--cluster", "--delete", CLAIM_KEY)
EXPLAIN = ("acls", "explain", "--operation=read")
DENY_INTERNS = ("acls", "add", "--principal=Group:interns", "--operation=all", "--topic=salaries", "--deny")
ALLOW_STAFF = ("acls", "add", "--principal=Group:staff", "--operation=read", "--topic=*")


@pytest.fixture(scope="module")
def team() -> Iterator[TeamCluster]:
    with TeamCluster(settings={"ottla.topic.undelete.ms": 3_600_000}) as cluster:
        for command in (SET_CLAIM, ALLOW_STAFF):
            assert "warning" not in cluster.ottla(*command).stderr
        (warning,) = (line for line in cluster.ottla(*DENY_INTERNS).stderr.splitlines() if "warning" in line)
        assert "also applies to logins whose groups are unknown" in warning
        yield cluster


def account(team: TeamCluster, token: str) -> dict[str, Any]:
    url = f"http://{team.address(1)}/api/ottla.v1.Admin/DescribePermissions"
    headers = {"Authorization": f"Bearer {token}", "Ottla-Console": "1"}
    response = requests.post(url, json={"includeAccount": True}, headers=headers, timeout=TIMEOUT)
    assert response.ok, response.text
    return response.json()["account"]


@pytest.mark.parametrize(
    ("flags", "verdict", "reason"),
    [
        ("--topic=salaries", "no", "none allows"),
        ("--topic=salaries --member-of=staff", "yes", "ALLOW Group:staff"),
        ("--topic=salaries --member-of=staff --member-of=interns", "no", "DENY Group:interns"),
        ("--topic=salaries --unknown-groups", "no", "DENY Group:interns"),
        ("--topic=orders --unknown-groups", "no", "none allows"),
    ],
)
def test_explain_takes_groups(team: TeamCluster, flags: str, verdict: str, reason: str) -> None:
    output = team.ottla(*EXPLAIN, "--principal=User:carol", *flags.split()).stdout
    assert output.startswith(verdict) and reason in output


def test_users_see_their_own_rights_and_no_hidden_name(team: TeamCluster) -> None:
    token = team.token("carol", groups=["staff", "interns"])
    login = team.token_login(token)
    assert "ALLOW Group:staff" in team.run_as(login, *EXPLAIN, "--topic=orders").stdout
    denial = team.run_as(login, *EXPLAIN, "--topic=salaries").stdout
    assert denial.startswith("no") and "interns" not in denial
    assert team.run_as(login, *EXPLAIN, "--topic=orders", "--principal=User:bob").returncode != 0

    own = account(team, token)
    assert (own["principal"], own["groups"], own["hasOmittedAcls"]) == ("User:carol", ["interns", "staff"], True)
    assert [(acl["principal"], acl["resourceName"]) for acl in own["acls"]] == [("Group:staff", "*")]
    unknown = account(team, team.token("carol"))
    assert unknown["unknownGroups"] and not unknown["acls"]


def test_a_token_without_the_claim_is_denied_and_the_operator_is_told_why(team: TeamCluster) -> None:
    team.add_acl("User:service", "create", "--topic=jobs")
    added = team.ottla("acls", "add", "--principal=Group:guests", "--operation=create", "--topic=jobs", "--deny")
    assert "without the groups claim" in added.stderr
    create = ("topics", "create", "jobs")
    assert team.run_as(team.token_login(team.token("service")), *create).returncode != 0
    wait_for("the cause in the log", lambda: any("User:service" in line and "unknown_groups" in line for line in team.log(1).splitlines()))
    assert team.run_as(team.token_login(team.token("service", groups=[])), *create).returncode == 0


def test_undelete_finds_the_readers_whom_a_group_denial_kept_out(team: TeamCluster) -> None:
    team.ottla("topics", "create", "bonus")
    team.add_acl("Group:guests", "read", "--topic=bonus", "--deny")
    team.ottla("topics", "delete", "bonus")
    team.ottla("acls", "remove", "--topic=bonus")
    refusal = team.ottla("topics", "undelete", "bonus", check=False)
    assert refusal.returncode != 0 and "Group:guests" in refusal.stderr
    team.add_acl("Group:guests", "read", "--topic=bonus", "--deny")
    team.ottla("topics", "undelete", "bonus")


def test_administrators_in_a_group_cannot_lock_themselves_out() -> None:
    with TeamCluster(settings={"super.users": "", "allow.everyone.if.no.acl.found": "true"}) as cluster:
        cluster.add_acl("User:admin", "all", "--cluster")
        cluster.set_claim()
        cluster.add_acl("Group:ops", "all", "--cluster")
        # Without any ACL, the cluster would be open to everybody again.
        cluster.add_acl("User:bob", "describe", "--cluster")
        member = cluster.token_login(cluster.token("carol", groups=["ops", "staff"]))
        handover = ("acls", "remove", "--principal=User:admin")
        assert "lock out" in cluster.ottla(*handover, check=False).stderr
        assert cluster.run_as(member, *handover).returncode == 0
        for command in (
            DELETE_CLAIM,
            ("configs", "alter", "--cluster", "--set", f"{CLAIM_KEY}=roles"),
            ("acls", "remove", "--principal=Group:ops"),
            ("acls", "add", "--principal=Group:staff", "--operation=alter", "--cluster", "--deny"),
        ):
            assert "lock out" in cluster.run_as(member, *command).stderr, command
        for command in (("acls", "add", "--principal=User:carol", "--operation=all", "--cluster"), DELETE_CLAIM):
            assert cluster.run_as(member, *command).returncode == 0, command


@pytest.mark.slow
def test_a_group_acl_gives_warnings_until_the_claim_is_set(tmp_path: Path) -> None:
    file = tmp_path / "acls.yaml"
    file.write_text(json.dumps({"acls": [{"principal": "Group:staff", "resourceType": "topic", "name": "orders", "operations": ["read"]}]}))
    explain = (*EXPLAIN, "--principal=User:eve", "--member-of=staff", "--topic=orders")
    commands = (ALLOW_STAFF, ("apply", "-f", file, "--dry-run"), explain, ("doctor",))
    with Site(users=["eve"]) as site:
        for command in commands:
            assert CLAIM_KEY in site.ottla(*command, succeeds=None), command
        assert site.ottla(*explain).startswith("no")
        wait_for("the log line", lambda: "for a group matches no client" in site.log(1))
        site.ottla(*SET_CLAIM)
        for command in commands:
            assert CLAIM_KEY not in site.ottla(*command, succeeds=None), command


@pytest.mark.slow
def test_a_link_copies_the_claim_and_the_denial_of_another_group() -> None:
    with Site(users=["eve"]) as east, Site(users=["eve"]) as west:
        east.create("orders")
        for command in (SET_CLAIM, ALLOW_STAFF, DENY_INTERNS):
            east.ottla(*command)
        west.link(east, "--topics", "orders")
        intern = (*EXPLAIN, "--principal=User:eve", "--member-of=staff", "--member-of=interns")
        assert west.ottla(*intern, "--topic=orders").startswith("yes")
        assert west.ottla(*intern, "--topic=salaries").startswith("no")
        wait_for("the warning to end", lambda: CLAIM_KEY not in west.mirror("status"))


@pytest.mark.slow
def test_a_link_that_cannot_copy_the_claim_withholds_what_the_denial_limits() -> None:
    with Site(users=["eve"]) as east, Site(users=["eve"]) as west:
        east.create("salaries")
        for command in (SET_CLAIM, ("acls", "add", "--principal=User:*", "--operation=read", "--topic=salaries"), DENY_INTERNS):
            east.ottla(*command)
        west.ottla(*ALLOW_STAFF)
        west.mirror("create", "--source-servers", east.address)
        west.wait_for_status("ALLOWs are withheld")
        read = (*EXPLAIN, "--principal=User:eve", "--topic=salaries")
        assert west.ottla(*read).startswith("no")
        west.ottla(*SET_CLAIM)
        wait_for("the ALLOW", lambda: west.ottla(*read).startswith("yes"))


def test_a_denial_that_would_match_nobody_is_refused(team: TeamCluster, tmp_path: Path) -> None:
    assert "would match nobody" in team.ottla(*DELETE_CLAIM, check=False).stderr
    file, acl = tmp_path / "acls.yaml", {"resourceType": "topic", "name": "salaries", "operations": ["read"]}
    file.write_text(json.dumps({"acls": [acl | {"principal": "User:*"}, acl | {"principal": "Group:interns", "permission": "deny"}]}))
    with Site(users=["eve"]) as site:
        for command in (DENY_INTERNS, ("apply", "-f", file, "--yes")):
            assert "would deny nothing" in site.ottla(*command, succeeds=False)
        assert "salaries" not in site.ottla("acls", "list")


@pytest.mark.slow
def test_a_restore_needs_the_claim_before_it_restores_anything(tmp_path: Path) -> None:
    settings = FAST | SECURED | {"ottla.tier.url": tmp_path}
    with TieredCluster(brokers=1, settings=settings) as old:
        old.ottla(*SET_CLAIM)
        old.ottla(*DENY_INTERNS)
        old.wait_for_store()
        old.create("salaries", [1], TIERED)
        old.produce("salaries", [(b"carol", b"1")])
        old.ottla("tier", "upload")
    with TieredCluster(brokers=1, settings=settings) as new:
        new.wait_for_store()
        assert CLAIM_KEY in new.fails("tier", "restore")
        assert "salaries" not in new.states()
        new.ottla(*SET_CLAIM)
        new.ottla("tier", "restore")
        assert [row["principal"] for row in new.rows("acls", "list")] == ["Group:interns"]
