//! Formats errors for the terminal.

/// Joins an error and its causes into one message, skipping causes that an outer error already includes.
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
    message
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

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
