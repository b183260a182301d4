//! What a lookup downloads from a segment with many producers.

use protocol::checksum::crc32c;
use protocol::grpc::v1::{RemoteAbortedTransaction, RemoteSegmentFooter};
use storage::ProducerState;

use super::*;
use crate::format;
use crate::store::{ListedObject, PartUpload};

/// One object, and the ranges that were read from it.
#[derive(Debug)]
struct CountingBucket(Bytes, Mutex<Vec<Range<u64>>>);

impl Bucket for CountingBucket {
    fn get(&self, _: &str, range: Range<u64>) -> StoreFuture<Bytes> {
        self.1.lock().push(range.clone());
        std::future::ready(Ok(self.0.slice(range.start as usize..range.end as usize))).boxed()
    }

    fn put(&self, _: &str, _: Bytes) -> StoreFuture<()> {
        unreachable!()
    }

    fn begin_upload(&self, _: &str) -> StoreFuture<Box<dyn PartUpload>> {
        unreachable!()
    }

    fn list(&self, _: &str, _: usize) -> StoreFuture<Vec<ListedObject>> {
        unreachable!()
    }

    fn list_directories(&self, _: &str) -> StoreFuture<Vec<String>> {
        unreachable!()
    }

    fn delete(&self, _: Vec<String>) -> StoreFuture<()> {
        unreachable!()
    }
}

const BASE: i64 = 10_000_000_000;

fn footer(blocks: i64, aborted: i64, producers: u32) -> RemoteSegmentFooter {
    let mut entries = producers.to_be_bytes().to_vec();
    for id in 0..i64::from(producers) {
        entries.extend([&id.to_be_bytes()[..], &[0; 30], &[0xff; 8]].concat());
    }
    let snapshot = [&[0, 1][..], &crc32c(&entries).to_be_bytes(), &entries].concat();
    let blocks = (0..blocks).map(|number| RemoteBlock {
        end_offset: BASE + number,
        position: (number as u64) << 21,
        bytes: 1 << 21,
        crc: 1,
        max_timestamp: 1 << 41,
    });
    let aborted = (0..aborted).map(|number| RemoteAbortedTransaction {
        producer_id: 500_000 + number,
        first_offset: BASE,
        marker_offset: BASE + 1,
    });
    RemoteSegmentFooter {
        blocks: blocks.collect(),
        aborted: aborted.collect(),
        open_transactions: ProducerState::from_snapshot(&snapshot)
            .unwrap()
            .snapshot_bytes()
            .into(),
    }
}

/// Looks the index up, checks it, and returns the number of requests and of their bytes.
async fn downloads(footer: RemoteSegmentFooter) -> (usize, u64) {
    let bucket = Arc::new(CountingBucket(format::encode(&footer), Mutex::default()));
    let segment = RemoteSegment {
        end_offset: footer.blocks.last().unwrap().end_offset,
        footer_bytes: bucket.0.len() as u64,
        ..RemoteSegment::default()
    };
    let reader = RemoteReader::new(bucket.clone(), 16 << 20, Handle::current());
    for access in [Access::Download, Access::CacheOnly] {
        let index = reader.segment_index_with(&segment, access).await.unwrap();
        assert_eq!(
            (&index.0.blocks, &index.0.aborted),
            (&footer.blocks, &footer.aborted)
        );
    }
    let ranges = bucket.1.lock().clone();
    assert_eq!(reader.footer(&segment).await.unwrap().0, footer);
    (
        ranges.len(),
        ranges.iter().map(|range| range.end - range.start).sum(),
    )
}

#[tokio::test]
async fn a_lookup_does_not_download_the_producers_of_a_large_footer() {
    assert_eq!(
        downloads(footer(64, 2000, 4096)).await,
        (2, SEGMENT_INDEX_BYTES + 4)
    );
    assert_eq!(downloads(footer(64, 0, 10)).await.0, 1);
    assert_eq!(downloads(footer(64, 5000, 4096)).await.0, 3);
}

#[test]
fn every_changed_bit_of_an_index_is_detected_without_the_producers() {
    let footer = footer(3, 3, 10);
    let bytes = format::encode(&footer).to_vec();
    let checksum_at = bytes.len() - 4;
    let head = checksum_at - footer.open_transactions.len() + 6;
    let decode =
        |bytes: &[u8], head| Footer::decode_index(&bytes[..head], &bytes[checksum_at..], bytes.len());
    assert!(decode(&bytes, head).is_some());
    assert!((0..head).all(|shorter| decode(&bytes, shorter).is_none()));
    for at in (0..head).chain(checksum_at..bytes.len()) {
        for bit in 0..8 {
            let mut changed = bytes.clone();
            changed[at] ^= 1 << bit;
            assert_eq!(decode(&changed, head), None, "byte {at}");
        }
    }
}
