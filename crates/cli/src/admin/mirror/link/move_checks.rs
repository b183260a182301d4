//! Checks that the clients of a link's source can work in this cluster, before `--move-clients` turns them all away.

use std::collections::{BTreeSet, HashSet};

use anyhow::bail;
use mirror::link::{LinkSelection, abridged};
use protocol::grpc::v1::{
    ConnectedClient, GroupSummary, ListClientsRequest, ListGroupsRequest, ListTopicsRequest,
    ListUsersRequest, MirrorLinkDescription, ScramUser, TopicSummary,
};

use super::describe;
use crate::admin::{AuthenticatedAdminClient, response_of};
use crate::printable::eprint_line;

/// Fails if the source has clients that would find no topic, offset or user here. Warns about what only may affect a client.
pub(super) async fn check_clients_can_move(
    local: &mut AuthenticatedAdminClient,
    peer: &mut AuthenticatedAdminClient,
    link: &MirrorLinkDescription,
) -> anyhow::Result<()> {
    let selection = LinkSelection::new(&link.settings.clone().unwrap_or_default())?;
    let read_only = describe(peer, &link.name, false).await?.read_only_topics;
    let mut topics = response_of(peer.list_topics(ListTopicsRequest::default()).await)?.topics;
    topics.retain(|topic| !read_only.contains_key(&topic.topic_id));
    let groups = response_of(peer.list_groups(ListGroupsRequest::default()).await)?;
    for why in &groups.unavailable {
        eprint_line!("warning: some of the source's groups are not checked: {why}");
    }
    let users = missing_users(local, peer).await.unwrap_or_else(|error| {
        eprint_line!("warning: cannot check that the source's SCRAM users exist here: {error}");
        MissingUsers::default()
    });
    let renamed = link
        .topics
        .iter()
        .filter(|topic| topic.topic_id != topic.source_topic_id);
    let warnings = [
        (users.others, "these SCRAM users of the source cannot log in here"),
        (
            renamed.map(|topic| topic.name.clone()).collect(),
            "these topics have another id here, so their franz-go clients must be restarted",
        ),
    ];
    for warning in lines(warnings) {
        eprint_line!("warning: {warning}");
    }
    let obstacles = lines([
        (
            topics_left_behind(link, &selection, &topics),
            "the source has writable topics outside the link, which would lose their clients; add them to the link or delete them",
        ),
        (
            groups_left_behind(&selection, &groups.groups),
            "the source has running groups whose offsets the link does not copy; add them to its --groups or stop them",
        ),
        (
            users.connected,
            "the source has connected SCRAM users that cannot log in here; create them with `ottla users set-password`",
        ),
    ]);
    if !obstacles.is_empty() {
        bail!(
            "nothing was changed, because {}",
            obstacles.join("; and because ")
        );
    }
    Ok(())
}

/// One line for each message that has subjects.
fn lines<const N: usize>(messages: [(Vec<String>, &str); N]) -> Vec<String> {
    let messages = messages.into_iter().filter(|(subjects, _)| !subjects.is_empty());
    messages
        .map(|(subjects, what)| format!("{what}: {}", abridged(subjects).join(", ")))
        .collect()
}

/// The source's topics that are no mirrors, and that the link neither has nor is about to copy.
fn topics_left_behind(
    link: &MirrorLinkDescription,
    selection: &LinkSelection,
    topics: &[TopicSummary],
) -> Vec<String> {
    let linked: HashSet<_> = link.topics.iter().map(|topic| &topic.source_topic_id).collect();
    // A promotion waits for the selected topics that are new.
    let will_be_copied = |name| link.state != "promoted" && selection.has_topic(name);
    let left = topics.iter().filter(|topic| {
        topic.mirror_state.is_empty() && !linked.contains(&topic.topic_id) && !will_be_copied(&topic.name)
    });
    left.map(|topic| topic.name.clone()).collect()
}

fn groups_left_behind(selection: &LinkSelection, groups: &[GroupSummary]) -> Vec<String> {
    let has_members = |group: &GroupSummary| {
        !["Empty", "Dead"]
            .iter()
            .any(|state| group.state.eq_ignore_ascii_case(state))
    };
    let left = groups
        .iter()
        .filter(|group| has_members(group) && !selection.has_group(&group.group_id));
    left.map(|group| group.group_id.clone()).collect()
}

/// The source's SCRAM users that have none of their mechanisms in this cluster. Passwords cannot be compared.
#[derive(Debug, Default, PartialEq)]
struct MissingUsers {
    /// Those with a connection that would be turned away.
    connected: Vec<String>,
    others: Vec<String>,
}

impl MissingUsers {
    fn find(ours: &[ScramUser], theirs: &[ScramUser], clients: &[ConnectedClient]) -> Self {
        fn logins(user: &ScramUser) -> impl Iterator<Item = (&str, &str)> {
            user.logins
                .iter()
                .map(|login| (user.name.as_str(), login.mechanism.as_str()))
        }
        let known: HashSet<_> = ours.iter().flat_map(logins).collect();
        let moving = clients
            .iter()
            .filter(|client| !client.client_id.starts_with("ottla-mirror"));
        let moving: BTreeSet<_> = moving
            .filter_map(|client| client.principal.strip_prefix("User:"))
            .collect();
        let missing = theirs
            .iter()
            .filter(|user| !logins(user).any(|login| known.contains(&login)));
        let (connected, others) = missing
            .map(|user| user.name.clone())
            .partition(|name| moving.contains(name.as_str()));
        Self { connected, others }
    }
}

async fn missing_users(
    local: &mut AuthenticatedAdminClient,
    peer: &mut AuthenticatedAdminClient,
) -> anyhow::Result<MissingUsers> {
    let theirs = response_of(peer.list_users(ListUsersRequest {}).await)?.users;
    let ours = response_of(local.list_users(ListUsersRequest {}).await)?.users;
    let clients = response_of(peer.list_clients(ListClientsRequest::default()).await)?.clients;
    Ok(MissingUsers::find(&ours, &theirs, &clients))
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::{MirrorLinkSettings, MirrorTopicDescription, ScramLogin};

    use super::*;

    #[test]
    fn a_new_topic_is_left_behind_only_if_the_link_will_not_copy_it() {
        let settings = MirrorLinkSettings {
            topics: "orders.*".to_owned(),
            ..MirrorLinkSettings::default()
        };
        let selection = LinkSelection::new(&settings).expect("a valid pattern");
        let topics = [
            ("orders", ""),
            ("orders-new", ""),
            ("other", ""),
            ("foreign", "mirror"),
        ]
        .map(|(name, state)| TopicSummary {
            name: name.to_owned(),
            topic_id: name.to_owned(),
            mirror_state: state.to_owned(),
            ..TopicSummary::default()
        });
        let link = |state: &str| MirrorLinkDescription {
            state: state.to_owned(),
            topics: vec![MirrorTopicDescription {
                source_topic_id: "orders".to_owned(),
                ..MirrorTopicDescription::default()
            }],
            ..MirrorLinkDescription::default()
        };
        assert_eq!(
            topics_left_behind(&link("mirroring"), &selection, &topics),
            ["other"]
        );
        assert_eq!(
            topics_left_behind(&link("promoted"), &selection, &topics),
            ["orders-new", "other"]
        );
    }

    #[test]
    fn only_a_missing_user_whose_client_would_move_is_an_obstacle() {
        let user = |name: &str, mechanism: &str| ScramUser {
            name: name.to_owned(),
            logins: vec![ScramLogin {
                salt: Vec::new().into(),
                mechanism: mechanism.to_owned(),
                iterations: 4096,
            }],
        };
        let client = |name: &str, client_id: &str| ConnectedClient {
            principal: format!("User:{name}"),
            client_id: client_id.to_owned(),
            ..ConnectedClient::default()
        };
        let ours = [user("both", "SCRAM-SHA-512"), user("app", "SCRAM-SHA-256")];
        let theirs = ["both", "app", "link", "batch"].map(|name| user(name, "SCRAM-SHA-512"));
        let clients = [
            client("both", "a"),
            client("app", "b"),
            client("link", "ottla-mirror"),
        ];
        let MissingUsers { connected, others } = MissingUsers::find(&ours, &theirs, &clients);
        assert_eq!(connected, ["app"]);
        assert_eq!(others, ["link", "batch"]);
    }
}
