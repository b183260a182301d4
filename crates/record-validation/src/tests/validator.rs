//! Tests which batches are validated inline and which on a blocking thread.

use futures::FutureExt;

use super::{
    super::{validate::validate_briefly, validator::BatchValidator},
    codecs::zeros,
    *,
};

/// One valid record with a value of `size` bytes.
fn large(size: usize) -> Bytes {
    around(&zeros(size), 0, 1)
}

#[test]
fn small_batches_are_validated_inline() {
    for codec in CODECS {
        let batch = compressed(&plain(&three()), codec);
        let validated = validate_briefly(&batch, &rules()).expect("small");
        assert_eq!(validated, validate(batch, &rules()));
        let damaged = forged(&compressed(&plain(&three()), codec), |b| b[60] = 9);
        let validated = validate_briefly(&damaged, &rules()).expect("small");
        assert_eq!(validated, validate(damaged, &rules()));
    }
    assert!(validate_briefly(&large(1_000_000), &rules()).is_some());
}

#[test]
fn large_or_recompressed_batches_are_not_validated_inline() {
    assert!(validate_briefly(&large(1 << 20), &rules()).is_none());
    for codec in [Compression::Gzip, Compression::Lz4, Compression::Zstd] {
        let batch = compressed(&large(1 << 20), codec);
        assert!(batch.len() < 20_000, "{}", batch.len());
        assert!(validate_briefly(&batch, &rules()).is_none(), "{codec:?}");
    }
    let anew = |codec| RecordValidationRules {
        compression: TopicCompression::Fixed(codec),
        ..rules()
    };
    assert!(validate_briefly(&plain(&three()), &anew(Compression::Lz4)).is_none());
    assert!(validate_briefly(&plain(&three()), &anew(Compression::None)).is_some());
}

#[tokio::test]
async fn a_decompression_bomb_is_validated_on_a_blocking_thread() {
    let bomb = compressed(&large(20 << 20), Compression::Zstd);
    let validator = BatchValidator::new();
    // On a busy machine, the blocking thread may finish before the first poll.
    let elsewhere = || validator.validate(bomb.clone(), rules()).now_or_never().is_none();
    assert!((0..50).any(|_| elsewhere()), "on this thread");
    assert_eq!(
        validator.validate(bomb.clone(), rules()).await,
        validate(bomb, &rules())
    );
    let small = plain(&three());
    tokio::select! {
        biased;
        validated = validator.validate(small.clone(), rules()) => assert_eq!(validated, validate(small, &rules())),
        () = std::future::ready(()) => panic!("a small batch is judged at once"),
    }
}
