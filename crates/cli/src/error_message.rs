//! Formats errors for the terminal.

/// Joins an error and its causes into one message, skipping causes that an outer error already includes. A permission error
/// gets a next step.
pub fn error_message(error: &anyhow::Error) -> String {
    let mut message = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if message.is_empty() {
            message = cause;
        } else if !message.contains(&cause) {
            message.push_str(": ");
            message.push_str(&cause);
        }
    }
    // Some errors keep only the text of their cause. An error for a privileged port has its own advice.
    if message.ends_with("Permission denied (os error 13)") && !message.contains("CAP_NET_BIND_SERVICE") {
        message.push_str(
            "; run the command as the user who owns this path, or give the current user access to it. A node's user must \
             own its log directories: `chown -R USER DIRECTORY`",
        );
    }
    message
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn a_permission_error_has_a_next_step() {
        let denied = anyhow!(std::io::Error::from_raw_os_error(13)).context("cannot open /data/.lock");
        assert!(error_message(&denied).contains("chown -R"));
    }

    #[test]
    fn a_repeated_cause_is_printed_once() {
        let repeated = anyhow!("no space")
            .context("cannot write x: no space")
            .context("cannot start");
        assert_eq!(error_message(&repeated), "cannot start: cannot write x: no space");
        let separate = anyhow!("no space").context("cannot write x");
        assert_eq!(error_message(&separate), "cannot write x: no space");
    }
}
