//! A broker's replication streams: the real stream state machines on both ends, between a simulated
//! network and simulated logs.

use protocol::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, TopicPartition};
use replication::TruncationDecision;
use replication::streams::stream_state::{
    FollowerAppendJob, FollowerPartitionLookup, FollowerReadRequest, FollowerStream, FollowerTruncation,
    FollowerTruncationJob, LeaderAction, LeaderPartitionLookup, LeaderStream, LogOperation,
    ReplicationStreamKind,
};
use replication::streams::{HEARTBEAT, IDLE_TIMEOUT};
use replication::{
    BatchesForFollower, FollowerFetch, FollowerFetchDecision, FollowerFetchError, FollowerSnapshot,
    FollowerStatus, LeaderOffsets, MonotonicTime, PartitionEffects, RoleError,
};

use crate::broker::{Broker, Following};
use crate::context::Context;
use crate::disk::decode;
use crate::message::{Conn, Message, Node, Out};
use crate::settings::Mutation;

const WINDOW: u64 = 4_096;

/// A replication stream from a follower.
pub(crate) struct Serving {
    follower: Node,
    epoch: BrokerEpoch,
    stream: LeaderStream,
    sent: u64,
    received: u64,
}

/// The state of the log when a read for a follower was validated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Validated {
    generation: u64,
    upper: Offset,
    high_watermark: Offset,
    log_start: Offset,
}

/// This broker's partitions as a leader's stream sees them, on behalf of one follower.
struct Leader<'a> {
    broker: std::cell::RefCell<(&'a mut Broker, &'a mut Context)>,
    follower: BrokerId,
    epoch: BrokerEpoch,
}

impl LeaderPartitionLookup for Leader<'_> {
    fn fetch(&self, tp: TopicPartition, fetch: &FollowerFetch) -> Result<FollowerFetchDecision, ErrorCode> {
        let mut both = self.broker.borrow_mut();
        let (broker, context) = &mut *both;
        let mut verdict = Err(ErrorCode::UnknownTopicOrPartition);
        broker.event(tp, context, |state, epochs, facts| {
            match state.on_follower_fetch(self.follower, self.epoch, fetch, epochs, facts) {
                Ok((response, effects)) => {
                    verdict = Ok(response);
                    effects
                }
                Err(refused) => {
                    verdict = Err(FollowerFetchError::code(refused));
                    PartitionEffects::default()
                }
            }
        });
        verdict
    }

    fn on_disk_status(&self, tp: TopicPartition, epoch: LeaderEpoch, lacks_room: bool) {
        let mut both = self.broker.borrow_mut();
        let (broker, context) = &mut *both;
        let condition = FollowerStatus {
            lacks_room,
            tells_log_start: true,
        };
        broker.event(tp, context, |state, _, facts| {
            state.on_follower_condition(self.follower, epoch, condition, facts)
        });
    }

    fn positions(&self, tp: TopicPartition) -> Result<LeaderOffsets, ErrorCode> {
        let both = self.broker.borrow();
        both.0.leading(tp)
    }
}

impl FollowerPartitionLookup for Broker {
    fn following(&self, tp: TopicPartition) -> Option<FollowerSnapshot> {
        let replica = self.process.as_ref()?.replicas.get(&tp)?;
        let state = &replica.state;
        let (leader, leader_epoch) = state.following()?;
        let mut position = self.disk.logs.get(&tp)?.position(self.pretends);
        if self.hides_log_start {
            position.log_start = Offset::ZERO;
        }
        Some(FollowerSnapshot {
            leader,
            leader_epoch,
            in_sync: state.is_in_sync_follower(),
            lacks_room: replica.lacks_room,
            compaction: state.compaction_progress(),
            position,
        })
    }
}

impl Broker {
    fn leading(&self, tp: TopicPartition) -> Result<LeaderOffsets, ErrorCode> {
        let replica = self
            .process
            .as_ref()
            .and_then(|process| process.replicas.get(&tp));
        let (Some(replica), Some(log)) = (replica, self.disk.logs.get(&tp)) else {
            return Err(ErrorCode::UnknownTopicOrPartition);
        };
        Ok(LeaderOffsets {
            leader_epoch: replica.state.check_append(None).map_err(RoleError::code)?,
            log_end: log.end(),
            high_watermark: replica.state.high_watermark(),
            removal: replica.state.removal_bounds(),
            log_start: log.view(false).start,
        })
    }

    /// Validates a read for a follower. The disk read happens later.
    fn validate(&self, order: &FollowerReadRequest) -> Result<Validated, ErrorCode> {
        let leading = self.leading(order.partition)?;
        if leading.leader_epoch != order.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if order.from > leading.log_end || order.from < leading.log_start {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        Ok(Validated {
            generation: self.disk.logs[&order.partition].generation,
            upper: leading.log_end,
            high_watermark: leading.high_watermark,
            log_start: leading.log_start,
        })
    }

    /// Completes a disk read for a follower with the log's current contents. They are used only if the log was not
    /// truncated since the read was validated.
    pub(crate) fn read_done(
        &mut self,
        conn: Conn,
        order: &FollowerReadRequest,
        validated: Validated,
        context: &mut Context,
    ) {
        let mut read = BatchesForFollower {
            batches: bytes::Bytes::new(),
            base: order.from,
            next: order.from,
            high_watermark: validated.high_watermark,
            log_start: validated.log_start,
        };
        if let Some(log) = self.disk.logs.get(&order.partition) {
            let crossed = log.generation != validated.generation;
            context.checker.counts.crossed_reads += u64::from(crossed);
            if !crossed || context.is(Mutation::ReadsAnotherHistory) {
                let (from, upper) = (order.from.0 as usize, validated.upper.0 as usize);
                (read.batches, read.next) = log.read(from, upper, order.max_bytes);
            }
        }
        self.with_serving(conn, context, |serving, view| {
            let update = serving.stream.on_read(order, Ok(read), view);
            update.into_iter().collect()
        });
        self.pump(context);
    }

    /// Handles a message on a replication stream.
    pub(crate) fn hear_stream(&mut self, from: Node, conn: Conn, message: Message, context: &mut Context) {
        let now = context.now;
        let Some(process) = &mut self.process else { return };
        match message {
            Message::Hello(epoch) => {
                let known = process
                    .image
                    .brokers
                    .get(&BrokerId(from))
                    .map(|known| known.epoch);
                if known == Some(epoch) {
                    let serving = Serving {
                        follower: from,
                        epoch,
                        stream: LeaderStream::new(),
                        sent: now,
                        received: now,
                    };
                    process.serving.insert(conn, serving);
                } else {
                    context.out.push((self.id, Out::Close(conn)));
                }
            }
            Message::Follower(message) => {
                self.with_serving(conn, context, |serving, view| {
                    serving.received = now;
                    for &tp in &message.stop {
                        serving.stream.on_stop(tp);
                    }
                    serving.stream.on_credit(message.credit);
                    let mut update = Vec::new();
                    for fetch in &message.fetches {
                        update.extend(serving.stream.on_fetch(fetch, view));
                    }
                    if message.heartbeat {
                        update.extend(serving.stream.on_heartbeat(view));
                    }
                    update
                });
            }
            Message::Leader(update) => {
                if let Some(following) = process.following.get_mut(&from).filter(|f| f.conn == Some(conn)) {
                    following.stream.on_leader_activity(MonotonicTime(now));
                    for update in update {
                        following.stream.on_update(update, MonotonicTime(now));
                    }
                }
            }
            Message::Reset => {
                process.serving.remove(&conn);
                for following in process.following.values_mut().filter(|f| f.conn == Some(conn)) {
                    following.conn = None;
                    following.stream.disconnected();
                    following.retry_at = now + 50;
                }
            }
            _ => {}
        }
        self.pump(context);
    }

    fn with_serving(
        &mut self,
        conn: Conn,
        context: &mut Context,
        act: impl FnOnce(&mut Serving, &Leader<'_>) -> Vec<replication::streams::wire::PartitionUpdate>,
    ) {
        let Some(mut serving) = self
            .process
            .as_mut()
            .and_then(|process| process.serving.remove(&conn))
        else {
            return;
        };
        let me = self.id;
        let mut reads = Vec::new();
        let (mut update, now) = {
            let now = context.now;
            let view = Leader {
                follower: BrokerId(serving.follower),
                epoch: serving.epoch,
                broker: std::cell::RefCell::new((self, context)),
            };
            let mut update = act(&mut serving, &view);
            while let Some(order) = serving.stream.next(&view) {
                match order {
                    LeaderAction::SendUpdate(log_message) => update.push(log_message),
                    LeaderAction::Read(order) => {
                        let validated = view.broker.borrow().0.validate(&order);
                        match validated {
                            Ok(validated) => reads.push((me, Out::Read(conn, order, validated))),
                            Err(code) => update.extend(serving.stream.on_read(&order, Err(code), &view)),
                        }
                    }
                }
            }
            (update, now)
        };
        context.out.extend(reads);
        let due = now >= serving.sent + HEARTBEAT.as_millis() as u64;
        if !update.is_empty() || due {
            serving.sent = now;
            context.send(
                me,
                conn,
                serving.follower,
                Message::Leader(std::mem::take(&mut update)),
            );
        }
        if let Some(process) = &mut self.process {
            let known = process
                .image
                .brokers
                .get(&BrokerId(serving.follower))
                .map(|known| known.epoch);
            let silent = now >= serving.received + 2 * IDLE_TIMEOUT.as_millis() as u64;
            if silent || due && known != Some(serving.epoch) {
                context.out.push((me, Out::Close(conn)));
            } else {
                process.serving.insert(conn, serving);
            }
        }
    }

    /// Drives all streams until none makes progress.
    pub(crate) fn pump(&mut self, context: &mut Context) {
        self.assign(context);
        loop {
            let worked = self.work(context);
            let Some(process) = &mut self.process else { return };
            let moved = std::mem::take(&mut process.moved);
            for following in process.following.values_mut() {
                for &tp in &moved {
                    following.stream.on_progress(tp);
                }
            }
            for conn in process.serving.keys().copied().collect::<Vec<_>>() {
                self.with_serving(conn, context, |serving, _| {
                    for &tp in &moved {
                        serving.stream.on_progress(tp);
                    }
                    Vec::new()
                });
            }
            let quiet = self
                .process
                .as_ref()
                .is_none_or(|process| process.moved.is_empty());
            if quiet && !worked {
                break;
            }
        }
        self.speak(context);
    }

    /// Updates the streams with each replica's current leader.
    fn assign(&mut self, context: &mut Context) {
        let now = context.now;
        let Some(process) = &mut self.process else { return };
        let wanted: std::collections::BTreeMap<TopicPartition, (Node, LeaderEpoch)> = process
            .replicas
            .iter()
            .filter_map(|(&tp, replica)| {
                let (leader, epoch) = replica.state.following()?;
                Some((tp, (leader.get(), epoch)))
            })
            .collect();
        for (tp, (leader, _)) in &process.followed {
            if wanted.get(tp).is_none_or(|(new, _)| new != leader)
                && let Some(following) = process.following.get_mut(leader)
            {
                following.stream.unassign(*tp);
            }
        }
        for (&tp, &(leader, epoch)) in &wanted {
            if process.followed.get(&tp) != Some(&(leader, epoch)) {
                let following = process.following.entry(leader).or_insert_with(|| Following {
                    stream: FollowerStream::new(
                        BrokerId(leader),
                        ReplicationStreamKind::InSync,
                        WINDOW,
                        MonotonicTime(now),
                    ),
                    conn: None,
                    opened_as: None,
                    retry_at: now,
                });
                following.stream.assign(tp, epoch);
            }
        }
        process.followed = wanted;
    }

    /// Executes the streams' pending log operations. Returns whether there were any.
    fn work(&mut self, context: &mut Context) -> bool {
        let mut worked = false;
        let leaders: Vec<Node> = self
            .process
            .as_ref()
            .map_or_else(Vec::new, |process| process.following.keys().copied().collect());
        for leader in leaders {
            while let Some(work) = self.stream(leader).and_then(FollowerStream::take_work) {
                worked = true;
                let now = MonotonicTime(context.now);
                match work {
                    LogOperation::Append(append) => {
                        let (tp, generation, bytes) =
                            (append.partition, append.generation, append.batches.len());
                        let appended = self.append(append, context);
                        if let Some(stream) = self.stream(leader) {
                            stream.on_appended(tp, generation, bytes, appended, now);
                        }
                    }
                    LogOperation::Repair(work) => {
                        let repaired = self.repair(&work, context);
                        if let Some(stream) = self.stream(leader) {
                            stream.on_repaired(work.partition, repaired, now);
                        }
                    }
                }
            }
        }
        worked
    }

    fn stream(&mut self, leader: Node) -> Option<&mut FollowerStream> {
        Some(&mut self.process.as_mut()?.following.get_mut(&leader)?.stream)
    }

    fn follows(&self, tp: TopicPartition, epoch: LeaderEpoch) -> bool {
        let replica = self
            .process
            .as_ref()
            .and_then(|process| process.replicas.get(&tp));
        replica.is_some_and(|replica| replica.state.check_follows(epoch).is_ok())
    }

    fn append(&mut self, work: FollowerAppendJob, context: &mut Context) -> bool {
        let FollowerAppendJob {
            partition: tp,
            leader_epoch: epoch,
            previous,
            batches,
            high_watermark,
            log_start,
            ..
        } = work;
        if !self.follows(tp, epoch) || self.is_held(tp) {
            return false;
        }
        let Some(log) = self.disk.logs.get_mut(&tp) else {
            return false;
        };
        if !batches.is_empty() {
            let records = decode(batches);
            let foreign = records.iter().any(|record| record.epoch > epoch);
            if log.end() != previous || foreign && !context.is(Mutation::ReadsAnotherHistory) {
                return false;
            }
            let is_full = context.now < self.full_until;
            let process = self.process.as_mut();
            if let Some(replica) = process.and_then(|process| process.replicas.get_mut(&tp)) {
                replica.lacks_room = is_full;
            }
            if is_full {
                return false;
            }
            for record in records {
                context.checker.appended(tp, log, record);
                log.push(record);
            }
            if let Some(process) = &mut self.process {
                process.moved.insert(tp);
            }
        }
        self.event(tp, context, |state, _, facts| {
            state.on_leader_high_watermark(high_watermark, facts)
        });
        if let Some(replica) = self
            .process
            .as_ref()
            .and_then(|process| process.replicas.get(&tp))
        {
            self.advance_log_start(tp, log_start.min(replica.state.high_watermark()));
        }
        self.flush(tp, context);
        true
    }

    /// Truncates or restarts a log by the rules of `Partition::truncate_for` and `Partition::restart_at`.
    fn repair(&mut self, work: &FollowerTruncationJob, context: &mut Context) -> bool {
        let tp = work.partition;
        // Truncation needs a little disk space.
        let is_full = context.now < self.full_until;
        if !self.follows(tp, work.leader_epoch) || self.is_held(tp) || is_full {
            return false;
        }
        let Some(log) = self.disk.logs.get_mut(&tp) else {
            return false;
        };
        let now = log.position(self.pretends);
        let target = match work.repair {
            FollowerTruncation::Truncate { .. }
                if (now.last_epoch, now.log_end) != (work.validated.last_epoch, work.validated.log_end) =>
            {
                return false;
            }
            FollowerTruncation::Restart { log_start } if log.end() >= log_start => return false,
            FollowerTruncation::Truncate { epoch, end_offset } => {
                let own = epoch.and_then(|epoch| log.epochs.end_offset(epoch, log.end()));
                let own_end = own.map_or(now.log_start, |(_, end)| end);
                let target = log.end().min(end_offset).min(own_end);
                let from = epoch.map_or(end_offset, |_| target).max(now.log_start);
                if from < now.log_end
                    && epoch != Some(work.leader_epoch)
                    && let Some(process) = &mut self.process
                    && let Some(replica) = process.replicas.get_mut(&tp)
                    && TruncationDecision::of(
                        &process.image,
                        tp,
                        BrokerId(self.id),
                        now.last_epoch,
                        from < replica.state.high_watermark(),
                    ) == TruncationDecision::Refuse
                {
                    context.checker.counts.refusals += u64::from(replica.refused != Some(work.leader_epoch));
                    replica.refused = Some(work.leader_epoch);
                    return false;
                }
                target
            }
            FollowerTruncation::Restart { log_start } => log_start,
            FollowerTruncation::StepOverDamage => unreachable!("the simulation has no damaged ranges"),
            FollowerTruncation::SkipTiered => unreachable!("the simulation has no tiered topics"),
        };
        context.checker.counts.truncations += u64::from(target < log.end());
        if (now.log_start..=now.log_end).contains(&target) {
            log.truncate(target.0 as usize);
        } else {
            log.restart(target);
        }
        let view = log.view(self.pretends);
        if let Some(process) = &mut self.process {
            process.moved.insert(tp);
            if let Some(replica) = process.replicas.get_mut(&tp) {
                replica.state.on_truncated(view);
            }
        }
        self.flush(tp, context);
        true
    }

    /// Opens streams to the leaders and sends their pending messages.
    fn speak(&mut self, context: &mut Context) {
        let now = context.now;
        let me = self.id;
        let Some(mut all) = self
            .process
            .as_mut()
            .map(|process| std::mem::take(&mut process.following))
        else {
            return;
        };
        let my_epoch = self.process.as_ref().and_then(|process| process.my_epoch);
        for (&leader, following) in &mut all {
            following.stream.on_tick(MonotonicTime(now));
            let outdated = following.opened_as != my_epoch || following.stream.is_silent(MonotonicTime(now));
            if let Some(conn) = following.conn.filter(|_| outdated) {
                context.out.push((me, Out::Close(conn)));
                following.conn = None;
                following.stream.disconnected();
                following.retry_at = now + 50;
            }
            if following.conn.is_none()
                && !following.stream.is_empty()
                && now >= following.retry_at
                && let Some(epoch) = my_epoch
            {
                let conn = Conn(context.fresh());
                following.conn = Some(conn);
                following.opened_as = my_epoch;
                following.stream.connected(MonotonicTime(now));
                context.send(me, conn, leader, Message::Hello(epoch));
            }
            if let Some(conn) = following.conn {
                while let Some(message) = following.stream.message(MonotonicTime(now), self) {
                    context.send(me, conn, leader, Message::Follower(message));
                }
            }
        }
        if let Some(process) = &mut self.process {
            process.following = all;
        }
    }
}
