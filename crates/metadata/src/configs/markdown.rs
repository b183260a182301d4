//! Renders the configuration key tables as a Markdown page.

use std::fmt::Write;

use super::{
    CLIENT_METRICS_CONFIGS, GROUP_CONFIGS, IGNORED_CONFIGS, KNOWN_BUT_ABSENT, NODE_CONFIGS, PREFIXES,
    TOPIC_CONFIGS,
    def::{ConfigDef, ConfigType, UpdateMode, ValidValues},
};

/// Every key, with type, default, bounds and meaning, as Markdown.
pub fn to_markdown() -> String {
    let mut page = String::new();
    for (title, table) in [
        ("## Topic configuration\n\n", TOPIC_CONFIGS),
        ("\n## Group configuration\n\n", GROUP_CONFIGS),
        ("\n## Client metrics subscriptions\n\n", CLIENT_METRICS_CONFIGS),
    ] {
        page.push_str(title);
        page.push_str(
            "| Key | Type | Default | Valid values | Node key that gives the default | Meaning |\n",
        );
        page.push_str("|---|---|---|---|---|---|\n");
        for def in table {
            let synonyms: Vec<_> = def.synonyms.iter().map(|s| format!("`{}`", s.key)).collect();
            row(&mut page, def, &synonyms.join(", "));
        }
    }
    page.push_str(
        "\n## Node configuration\n\n`ssl.…`, `sasl.…`, `connections.max.reauth.ms`, \
         `connection.failed.authentication.delay.ms`, `max.connections` and `max.connection.creation.rate` can be set for one listener as \
         `listener.name.NAME.KEY`, with the listener's name in lower case, and for one of its SASL mechanisms as \
         `listener.name.NAME.MECHANISM.KEY`. The most specific setting applies.\n\n",
    );
    page.push_str("| Key | Type | Default | Valid values | Changed | Meaning |\n|---|---|---|---|---|---|\n");
    for def in NODE_CONFIGS.as_slice() {
        let changed = match def.update {
            UpdateMode::ReadOnly => "at start",
            UpdateMode::PerBroker => "at runtime",
            UpdateMode::Ignored => "at start; a runtime change is accepted and shown, but has no effect",
            UpdateMode::ClusterWide => "at runtime, cluster-wide",
        };
        let stored = super::stored::read_by(def.name)
            .map(|nodes| format!("; [stored](stored-settings.md) from the {nodes}s' files"));
        row(
            &mut page,
            def,
            &format!("{changed}{}", stored.unwrap_or_default()),
        );
    }
    page.push_str(
        "\n## Kafka's keys without an effect\n\nA node logs a warning at startup if its file sets one of these keys. \
         The keys in the table can also be set at runtime, because Kafka's tools do so. The new value is shown, \
         but has no effect.\n\n| Key | Valid values at runtime |\n|---|---|\n",
    );
    for def in IGNORED_CONFIGS {
        let _ = writeln!(page, "| `{}` | {} |", def.name, takes(def.valid));
    }
    page.push_str(
        "\nShare groups keep their state in `__consumer_offsets`, so most `share.coordinator.…` keys have no effect. Share \
         and streams groups have one assignor each, and are always enabled, whatever \
         `group.coordinator.rebalance.protocols` lists.\n\n\
         [Topic policies](teams.md) replace the Java plugins in `alter.config.policy.class.name` and \
         `create.topic.policy.class.name`. A controller with either key does not start a new cluster. Any other node warns.\n\n",
    );
    for key in KNOWN_BUT_ABSENT {
        // These are read outside the tables.
        if !["broker.id", "principal.builder.class"].contains(key) && !key.ends_with(".policy.class.name") {
            let _ = writeln!(page, "- `{key}`");
        }
    }
    for prefix in PREFIXES {
        let _ = writeln!(page, "- `{prefix}…`");
    }
    page
}

fn row(page: &mut String, def: &ConfigDef, fifth: &str) {
    let default = def
        .default
        .map_or_else(|| "—".to_owned(), |value| format!("`{value}`"));
    let kind = match def.kind {
        ConfigType::Boolean => "boolean",
        ConfigType::String => "string",
        ConfigType::Int => "int",
        ConfigType::Long => "long",
        ConfigType::Double => "double",
        ConfigType::List => "list",
        ConfigType::Password => "password",
    };
    let valid = takes(def.valid);
    // Writing to a String cannot fail.
    let _ = writeln!(
        page,
        "| `{}` | {kind} | {default} | {valid} | {fifth} | {} |",
        def.name, def.doc
    );
}

/// A description of the key's valid values.
fn takes(valid: ValidValues) -> String {
    match valid {
        ValidValues::Any => String::new(),
        ValidValues::NonEmpty => "not empty".to_owned(),
        ValidValues::AtLeast(least) => format!("≥ {least}"),
        ValidValues::Between(least, limit) => format!("{least} to {limit}"),
        ValidValues::Ratio => "0 to 1".to_owned(),
        ValidValues::DefaultOr(least, limit) => format!("-1, {least} to {limit}"),
        ValidValues::TableMode => super::table_settings::MODES.join(", "),
        ValidValues::OneOf(allowed) | ValidValues::OneOfAnyCase(allowed) => allowed.join(", "),
        ValidValues::AnyOf(allowed) => format!("{}, or empty", allowed.join(", ")),
        ValidValues::Only(["", others @ ..], _) => {
            format!("only {}", [["empty"].as_slice(), others].concat().join(", "))
        }
        ValidValues::Only(neutral, _) => format!("only {}", neutral.join(", ")),
        ValidValues::OffsetReset => "latest, earliest, `by_duration:PnDTnHnMn.nS`".to_owned(),
        ValidValues::DeadLetterTopic => "a topic name that does not start with `__`, or empty".to_owned(),
        ValidValues::DistinctNames => "distinct names".to_owned(),
        ValidValues::MetricPrefixes => "`*`, or prefixes".to_owned(),
        ValidValues::ClientPatterns => "`selector=pattern,…`".to_owned(),
        ValidValues::Replicas => "`*`, or `partition:broker,…`".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_has_one_row() {
        let page = to_markdown();
        for def in TOPIC_CONFIGS.iter().chain(GROUP_CONFIGS) {
            assert!(page.contains(&format!("| `{}` |", def.name)));
        }
        assert!(page.contains("`num.network.threads`"));
    }
}
