//! `ottla features`: shows and changes the finalized feature levels.

use std::process::ExitCode;

use anyhow::{Context, bail};
use protocol::features::SUPPORTED;
use protocol::grpc::v1::{AdminUpdateFeaturesRequest, DescribeFeaturesRequest, FeatureLevel, WantedLevel};

use super::{ConnectionArgs, check, failure, output::OutputTable, pairs, response_of};
use crate::printable::eprint_line;

/// Show and change the feature levels that the cluster has agreed on.
#[derive(Debug, clap::Args)]
pub struct FeaturesArgs {
    #[command(subcommand)]
    action: FeaturesCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum FeaturesCommand {
    /// Show the finalized feature levels and the levels that this broker supports.
    #[command(after_help = "Example:\n  ottla features describe")]
    Describe,
    /// Finalize feature levels, by default the highest that the broker supports. Only transaction.version can be
    /// downgraded afterwards.
    #[command(after_help = "Example:\n  ottla features upgrade --dry-run")]
    Upgrade {
        /// Upgrade only this feature, such as transaction.version=2. May be repeated.
        #[arg(long = "feature", value_name = "NAME=LEVEL")]
        features: Vec<String>,
        /// Validate the upgrade without applying it.
        #[arg(long)]
        dry_run: bool,
    },
    /// Lower a feature level. Only transaction.version supports this.
    #[command(after_help = "Example:\n  ottla features downgrade --feature transaction.version=0")]
    Downgrade {
        /// The feature and its new level, such as transaction.version=0.
        #[arg(long = "feature", value_name = "NAME=LEVEL", required = true)]
        features: Vec<String>,
        /// Validate the downgrade without applying it.
        #[arg(long)]
        dry_run: bool,
    },
}

impl FeaturesArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let format = self.target.output;
        match self.action {
            FeaturesCommand::Describe => self.target.run(async |mut client| {
                let described = response_of(client.describe_features(DescribeFeaturesRequest {}).await)?;
                let mut rows = OutputTable::new(["feature", "finalized", "lowest known", "highest known"]);
                for feature in described.features {
                    rows.push([
                        feature.name.into(),
                        feature.finalized_level.into(),
                        feature.min_supported_level.into(),
                        feature.max_supported_level.into(),
                    ]);
                }
                rows.print(format);
                Ok(ExitCode::SUCCESS)
            }),
            FeaturesCommand::Upgrade { features, dry_run } => finalize(
                &self.target,
                request(&features, dry_run, FeatureChangeDirection::Up)?,
            ),
            FeaturesCommand::Downgrade { features, dry_run } => finalize(
                &self.target,
                request(&features, dry_run, FeatureChangeDirection::Down)?,
            ),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FeatureChangeDirection {
    Up,
    Down,
}

fn request(
    features: &[String],
    validate_only: bool,
    direction: FeatureChangeDirection,
) -> anyhow::Result<AdminUpdateFeaturesRequest> {
    let levels = pairs(features)?.into_iter().map(wanted);
    Ok(AdminUpdateFeaturesRequest {
        levels: levels.collect::<anyhow::Result<_>>()?,
        validate_only,
        allow_downgrade: direction == FeatureChangeDirection::Down,
    })
}

fn finalize(target: &ConnectionArgs, request: AdminUpdateFeaturesRequest) -> anyhow::Result<ExitCode> {
    let done = if request.validate_only {
        "can be finalized"
    } else {
        "finalized"
    };
    target.run(async |mut client| {
        let known = response_of(client.describe_features(DescribeFeaturesRequest {}).await)?.features;
        let is_finalized = if request.levels.is_empty() {
            if let Some(warning) = older_broker_warning(&known) {
                eprint_line!("ottla: warning: {warning}");
            }
            known
                .iter()
                .all(|feature| feature.finalized_level == feature.max_supported_level)
        } else {
            request.levels.iter().all(|wanted| {
                known
                    .iter()
                    .any(|feature| feature.name == wanted.name && feature.finalized_level == wanted.level)
            })
        };
        let updated = response_of(client.admin_update_features(request).await)?;
        check(updated.error.as_ref())?;
        let rejected = updated
            .features
            .iter()
            .find_map(|feature| failure(feature.error.as_ref()));
        if let Some(why) = rejected {
            bail!("nothing was changed: {why}");
        }
        target.output.print_result(done);
        if is_finalized {
            eprint_line!("ottla: the cluster was already at these levels");
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// A request without levels means those of the broker that receives it. That is no error, because a newer tool may
/// manage an older cluster, but it can also mean that a rolling upgrade is unfinished.
fn older_broker_warning(of_broker: &[FeatureLevel]) -> Option<String> {
    for own in SUPPORTED {
        let (name, level) = (own.name, own.max);
        let known = of_broker.iter().find(|known| known.name == name);
        let highest = known.map_or(0, |known| known.max_supported_level);
        if highest < i32::from(level) {
            return Some(format!(
                "the broker runs an older release, which supports {name} up to {highest}, not {level}. \
                 For the newer levels, upgrade every node and run this command again"
            ));
        }
    }
    None
}

fn wanted((name, level): (String, String)) -> anyhow::Result<WantedLevel> {
    let level = level
        .trim()
        .parse()
        .with_context(|| format!("{level:?} is not a valid level of {name}: expected a number"))?;
    Ok(WantedLevel { name, level })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_older_broker_draws_a_warning() {
        let outcome = |difference: i32| {
            let levels = SUPPORTED.iter().map(|own| FeatureLevel {
                name: own.name.to_owned(),
                max_supported_level: i32::from(own.max) + difference,
                ..FeatureLevel::default()
            });
            older_broker_warning(&levels.collect::<Vec<_>>())
        };
        assert!(outcome(0).is_none() && outcome(1).is_none());
        let warning = outcome(-1).expect("an old broker");
        assert!(warning.contains("upgrade every node"), "{warning}");
    }
}
