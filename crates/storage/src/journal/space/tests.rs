use super::*;
use crate::journal::format::JournalId;

const MIB: u64 = 1 << 20;

fn space(capacity: u64) -> JournalSpaceAllocator<u32> {
    let mut space = JournalSpaceAllocator::new();
    space.set_capacity(capacity..=capacity);
    space
}

fn resize(space: &mut JournalSpaceAllocator<u32>, now: Instant) {
    while let Some(change) = space.resize(now) {
        if let Resize::Allocate(size) = change {
            let id = JournalId::random().new_file();
            space.on_allocated(JournalFileWithSize { id, size });
        }
    }
}

/// Writes a group of 256 KiB if there is room, and then resizes.
fn write(space: &mut JournalSpaceAllocator<u32>, now: Instant) -> bool {
    let slot = space.slot(MIB / 4, now);
    if let Some(slot) = slot {
        space.on_prepared(MIB / 4, [1].into_iter());
        space.on_synced(slot);
    }
    resize(space, now);
    slot.is_some()
}

fn checkpoint(space: &mut JournalSpaceAllocator<u32>) {
    let plan = space.begin_checkpoint().expect("has entries");
    space.on_checkpointed(&plan);
}

#[test]
fn the_journal_grows_only_with_use_and_stays_within_its_capacity() {
    let (mut space, now) = (space(64 * MIB), Instant::now());
    resize(&mut space, now);
    assert_eq!((space.total_bytes(), space.checkpoint_due()), (0, None));
    assert!(!write(&mut space, now), "no file yet");
    assert!(write(&mut space, now));
    assert_eq!(space.total_bytes(), 2 * MIB);
    assert_eq!(space.checkpoint_due(), Some(now + CHECKPOINT_AGE));
    while write(&mut space, now) {}
    assert_eq!(
        (space.total_bytes(), space.checkpoint_due()),
        (64 * MIB, Some(now))
    );
    assert!(space.is_nearly_full());
    checkpoint(&mut space);
    assert!(write(&mut space, now));
    assert_eq!(space.total_bytes(), 64 * MIB, "files are reused");
}

#[test]
fn a_checkpoint_begins_before_the_journal_outgrows_the_number_of_its_logs() {
    for (logs, expected) in [(1, 16..24), (200, 50..66), (10_000, 128..144)] {
        let (mut space, now) = (space(256 * MIB), Instant::now());
        while space.checkpoint_due() != Some(now) {
            if let Some(slot) = space.slot(MIB / 4, now) {
                let new = if slot.position == BLOCK as u64 { logs } else { 0 };
                space.on_prepared(MIB / 4, 0..new);
            }
            resize(&mut space, now);
        }
        let sealed = space.begin_checkpoint().expect("has entries").files.len();
        let bytes: u64 = space.files()[..sealed].iter().map(|file| file.size).sum();
        assert!(expected.contains(&(bytes / MIB)), "{logs} logs: {bytes}");
        let spread = |seconds| {
            space
                .checkpoint_spread(now + Duration::from_secs(seconds))
                .as_secs()
        };
        assert_eq!([3, 15, 60].map(spread), [2, 10, 10]);
    }
}

#[test]
#[should_panic = "a file is reused only after its checkpoint"]
fn a_file_that_a_checkpoint_did_not_cover_is_not_reused() {
    let (mut space, now) = (space(MIN_CAPACITY), Instant::now());
    (0..5).for_each(|_| _ = write(&mut space, now));
    let mut plan = space.begin_checkpoint().expect("has entries");
    plan.replay_from -= 1;
    space.on_checkpointed(&plan);
    while write(&mut space, now) {}
}

#[test]
#[should_panic = "groups are synced in order"]
fn a_group_does_not_overtake_an_unsynced_one() {
    let (mut space, now) = (space(MIN_CAPACITY), Instant::now());
    write(&mut space, now);
    let first = space.slot(1, now).expect("room");
    space.on_prepared(4096, std::iter::empty());
    assert!(!space.is_synced(first));
    write(&mut space, now);
}

#[test]
fn the_time_until_the_journal_is_full_follows_its_rate() {
    let (mut space, now) = (space(8 * MIB), Instant::now());
    (0..7).for_each(|_| _ = write(&mut space, now));
    // Two files of 1 MiB have taken 1.5 MiB in one second, and six are left.
    assert_eq!(
        space.time_until_full(now + Duration::from_secs(1)).as_millis(),
        3979
    );
}

#[test]
fn a_journal_that_cannot_grow_is_checkpointed_at_its_size() {
    let (mut space, now) = (space(256 * MIB), Instant::now());
    (0..8).for_each(|_| _ = write(&mut space, now));
    while let Some(slot) = space.slot(MIB / 4, now) {
        space.on_prepared(MIB / 4, std::iter::empty());
        space.on_synced(slot);
    }
    assert!(space.is_behind(MIB / 4));
    assert_eq!(space.checkpoint_due(), Some(now + CHECKPOINT_AGE));
    space.on_allocation_failed();
    assert_eq!(space.checkpoint_due(), Some(now));
    resize(&mut space, now);
    assert_eq!(space.checkpoint_due(), Some(now + CHECKPOINT_AGE));
}

#[test]
fn an_idle_or_disabled_journal_shrinks() {
    let (mut space, now) = (space(64 * MIB), Instant::now());
    (0..100).for_each(|_| _ = write(&mut space, now));
    while space.checkpoint_due().is_some() {
        checkpoint(&mut space);
    }
    resize(&mut space, now);
    assert!(space.total_bytes() > 25 * MIB);
    resize(&mut space, now + SHRINK_AFTER);
    assert_eq!(space.total_bytes(), MIN_CAPACITY);
    space.set_capacity(0..=0);
    resize(&mut space, now);
    assert_eq!(space.total_bytes(), MIN_FILE_BYTES);
}

#[test]
fn a_spare_file_stays_until_a_group_repeats_its_marker() {
    let (mut space, now) = (space(64 * MIB), Instant::now());
    (0..20).for_each(|_| _ = write(&mut space, now));
    checkpoint(&mut space);
    space.set_capacity(1..=1);
    assert_eq!(space.resize(now), None);
    let slot = space.slot(1, now).expect("room");
    space.on_prepared(4096, std::iter::empty());
    assert_eq!(space.resize(now), None);
    space.on_synced(slot);
    assert!(matches!(space.resize(now), Some(Resize::Remove(_))));
}

#[test]
fn filling_a_new_file_pauses_only_while_groups_have_room() {
    let (mut space, size) = (JournalSpaceAllocator::<()>::new(), MAX_FILE_BYTES);
    assert!(!space.may_pause_filling(size, size));
    let id = JournalId::random().new_file();
    space.on_allocated(JournalFileWithSize { id, size });
    assert!(space.may_pause_filling(size, size));

    space.slot(1, Instant::now()).unwrap();
    space.on_prepared(size / 2, std::iter::empty());
    assert!(!space.may_pause_filling(size, size));
    assert!(space.may_pause_filling(size, size / 2));
    space.on_prepared(size / 4, std::iter::empty());
    assert!(!space.may_pause_filling(size, 0));
}

#[test]
fn the_capacity_is_what_the_disks_can_replay_within_its_range() {
    let mut space = space(0);
    space.set_capacity(250 << 20..=2000 << 20);
    let capacities = [75, 1000, 4500].map(|mib| {
        space.set_replayable_bytes(mib << 20);
        space.capacity() >> 20
    });
    assert_eq!(capacities, [250, 1000, 2000]);
}
