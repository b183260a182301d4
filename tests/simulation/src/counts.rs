//! Statistics of a run.

use std::fmt;
use std::ops::AddAssign;

/// The counters of one run, or their sum over many runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Events handled.
    pub events: u64,
    /// Faults injected.
    pub faults: u64,
    /// Power losses that lost unflushed records.
    pub unsynced_losses: u64,
    /// Disks lost with all their data.
    pub disk_losses: u64,
    /// Log directory failures on brokers that have a second directory.
    pub directory_failures: u64,
    /// Replicas that have moved to another log directory.
    pub moves: u64,
    /// Disks that were temporarily full.
    pub full_disks: u64,
    /// Times that a topic's `min.insync.replicas` was set.
    pub settings: u64,
    /// Reassignments started or cancelled.
    pub reassignments: u64,
    /// Replica moves that the balancer started.
    pub balancer_moves: u64,
    /// Brokers that never came back.
    pub lost_brokers: u64,
    /// Times that a broker resigned its leaderships.
    pub resignations: u64,
    /// Reads for followers during which the log was truncated.
    pub crossed_reads: u64,
    /// Times that a replica became leader.
    pub elections: u64,
    /// Times that a follower truncated records which its leader did not have.
    pub truncations: u64,
    /// Times that a follower refused to truncate.
    pub refusals: u64,
    /// Records acknowledged once they were committed (`acks=all`).
    pub acknowledgements: u64,
    /// Records acknowledged by their leaders alone (`acks=1`).
    pub acknowledgements_by_leader: u64,
    /// Duplicate batches from idempotent producers that a leader detected.
    pub duplicates: u64,
    /// Reads compared with the committed history.
    pub reads: u64,
    /// Times that retention moved a leader's log start.
    pub deletions: u64,
    /// Times that retention deleted every record of a leader's log.
    pub emptied_logs: u64,
    /// Times that a broker's metadata stream stalled.
    pub metadata_lags: u64,
    /// Brokers that were unregistered.
    pub unregistrations: u64,
    /// Changes of the set of voting controllers.
    pub voter_changes: u64,
    /// Quorums that were recovered.
    pub quorum_recoveries: u64,
    /// Brokers that rejected a recovered quorum until the operator overrode that.
    pub rejected_quorums: u64,
    /// Partitions that got a leader from outside their ISR and ELR.
    pub partition_recoveries: u64,
    /// Copies that a broker kept as strays.
    pub strays: u64,
    /// Copies that a broker removed.
    pub removed_copies: u64,
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.events += other.events;
        self.faults += other.faults;
        self.unsynced_losses += other.unsynced_losses;
        self.disk_losses += other.disk_losses;
        self.directory_failures += other.directory_failures;
        self.moves += other.moves;
        self.full_disks += other.full_disks;
        self.settings += other.settings;
        self.reassignments += other.reassignments;
        self.balancer_moves += other.balancer_moves;
        self.lost_brokers += other.lost_brokers;
        self.resignations += other.resignations;
        self.crossed_reads += other.crossed_reads;
        self.elections += other.elections;
        self.truncations += other.truncations;
        self.refusals += other.refusals;
        self.acknowledgements += other.acknowledgements;
        self.acknowledgements_by_leader += other.acknowledgements_by_leader;
        self.duplicates += other.duplicates;
        self.reads += other.reads;
        self.deletions += other.deletions;
        self.emptied_logs += other.emptied_logs;
        self.metadata_lags += other.metadata_lags;
        self.unregistrations += other.unregistrations;
        self.voter_changes += other.voter_changes;
        self.quorum_recoveries += other.quorum_recoveries;
        self.rejected_quorums += other.rejected_quorums;
        self.partition_recoveries += other.partition_recoveries;
        self.strays += other.strays;
        self.removed_copies += other.removed_copies;
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            events,
            faults,
            unsynced_losses,
            disk_losses,
            directory_failures,
            moves,
            full_disks,
            settings,
            reassignments,
            balancer_moves,
            lost_brokers,
            resignations,
            crossed_reads,
            elections,
            truncations,
            refusals,
            acknowledgements,
            acknowledgements_by_leader,
            duplicates,
            reads,
            deletions,
            emptied_logs,
            metadata_lags,
            unregistrations,
            voter_changes,
            quorum_recoveries,
            rejected_quorums,
            partition_recoveries,
            strays,
            removed_copies,
        } = self;
        write!(
            out,
            "{events} events, {faults} faults ({unsynced_losses} losses of unsynced records, {disk_losses} of \
             disks, {directory_failures} failures of directories, {full_disks} full ones), {moves} moves, {settings} \
             settings, {reassignments} reassignments, {balancer_moves} moves by the balancer, {lost_brokers} brokers lost for good, \
             {resignations} resignations, {crossed_reads} reads crossed by a cut, {elections} leaderships, \
             {truncations} truncations, {refusals} refused, {acknowledgements} records acknowledged, {acknowledgements_by_leader} by their \
             leaders alone, {duplicates} duplicates recognised, {reads} reads, {deletions} deletions by retention \
             ({emptied_logs} emptied the log), {metadata_lags} metadata lags, {unregistrations} brokers unregistered, \
             {voter_changes} voter changes, {quorum_recoveries} quorum recoveries ({rejected_quorums} rejections \
             overridden), {partition_recoveries} partition recoveries, {strays} strays, {removed_copies} copies removed"
        )
    }
}
