//! Replays every seed and finding of the fuzz corpora on a stable toolchain.

#[path = "../../../fuzz/src/lib.rs"]
pub mod targets;

use std::{
    fs,
    path::{Path, PathBuf},
};

fn corpus(target: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../fuzz/corpus")
        .join(target)
}

/// Runs a target over every file of its corpus.
fn replay(target: &str, run: fn(&[u8])) {
    replay_at_least(20, target, run);
}

fn replay_at_least(files: usize, target: &str, run: fn(&[u8])) {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../fuzz/corpus")
        .join(target);
    let mut replayed = 0;
    for entry in fs::read_dir(&corpus).expect("the corpus is part of the repository") {
        let path = entry.expect("readable").path();
        // Shown when the target panics.
        println!("{}", path.display());
        run(&fs::read(&path).expect("readable"));
        replayed += 1;
    }
    assert!(replayed >= files, "{replayed} files in {}", corpus.display());
}

#[test]
fn request_frame_corpus_passes() {
    replay("request_frame", targets::request_frame::run);
}

#[test]
fn record_batch_corpus_passes() {
    replay("record_batch", targets::record_batch::run);
}

#[test]
fn record_filter_corpus_passes() {
    replay("record_filter", targets::record_filter::run);
}

#[test]
fn segment_file_corpus_passes() {
    replay("segment_file", targets::segment_file::run);
}

#[test]
fn journal_file_corpus_passes() {
    replay("journal_file", targets::journal_file::run);
}

#[test]
fn group_record_corpus_passes() {
    replay("group_record", targets::group_record::run);
}

#[test]
fn kerberos_message_corpus_passes() {
    replay("kerberos", targets::kerberos::run);
}

#[test]
fn key_store_corpus_passes() {
    replay("key_store", targets::key_store::run);
}

#[test]
fn login_corpus_passes() {
    replay("login", targets::login::run);
}

#[test]
fn node_login_corpus_passes() {
    replay("node_login", targets::node_login::run);
}

/// Checks that the seed files match `seeds`. `OTTLA_WRITE_SEEDS=1` writes them.
fn assert_seeds_are_current(target: &str, seeds: impl IntoIterator<Item = (impl AsRef<Path>, Vec<u8>)>) {
    for (name, seed) in seeds {
        let path = corpus(target).join(name);
        if std::env::var_os("OTTLA_WRITE_SEEDS").is_some() {
            fs::write(&path, &seed).expect("the corpus can be written");
        }
        assert!(
            fs::read(&path).is_ok_and(|there| there == seed),
            "{}",
            path.display()
        );
    }
}

#[test]
fn seeds_of_segment_files_are_current() {
    assert_seeds_are_current("segment_file", targets::segment_file::seeds());
}

#[test]
fn seeds_of_journal_files_are_current() {
    assert_seeds_are_current("journal_file", targets::journal_file::seeds());
}

#[test]
fn seeds_of_group_records_are_current() {
    assert_seeds_are_current("group_record", targets::group_record::seeds());
}

#[test]
fn seeds_of_record_filters_are_current() {
    assert_seeds_are_current("record_filter", targets::record_filter::seeds());
}

#[test]
fn seeds_of_logins_are_current() {
    assert_seeds_are_current("login", targets::login::seeds());
}

#[test]
fn schema_corpora_pass() {
    replay_at_least(1, "avro_record", targets::schema::avro_record);
    replay_at_least(1, "avro_schema", targets::schema::avro_schema);
    replay_at_least(1, "json_schema", targets::schema::json_schema);
    replay_at_least(1, "protobuf_descriptor", targets::schema::protobuf_descriptor);
    replay_at_least(1, "protobuf_record", targets::schema::protobuf_record);
    replay_at_least(1, "protobuf_schema", targets::schema::protobuf_schema);
    replay_at_least(1, "registry_request", targets::schema::registry_request);
}
