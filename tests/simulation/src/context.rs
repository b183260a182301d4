//! The context for handling an event: the time, the random generator, the checker, and the output queue.

use crate::checker::Checker;
use crate::message::{CONTROLLERS, Conn, Message, Node, Out};
use crate::random::Random;
use crate::settings::{Mutation, Plan};

pub(crate) struct Context {
    /// Milliseconds of virtual time.
    pub(crate) now: u64,
    pub(crate) random: Random,
    pub(crate) checker: Checker,
    pub(crate) plan: Plan,
    pub(crate) mutation: Option<Mutation>,
    /// The outputs of the current event, each with the node that produced it.
    pub(crate) out: Vec<(Node, Out)>,
    /// The quorum's voters.
    pub(crate) voters: Vec<Node>,
    /// The broker whose metadata stream is stalled.
    pub(crate) lagging: Option<Node>,
    numbers: u64,
}

impl Context {
    pub(crate) fn new(random: Random, plan: Plan, mutation: Option<Mutation>) -> Self {
        Self {
            now: 0,
            random,
            checker: Checker::default(),
            plan,
            mutation,
            out: Vec::new(),
            voters: CONTROLLERS[..3].to_vec(),
            lagging: None,
            numbers: 0,
        }
    }

    /// Returns a unique number, for connections, incarnations and values.
    pub(crate) fn fresh(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    pub(crate) fn send(&mut self, from: Node, conn: Conn, to: Node, message: Message) {
        self.out.push((from, Out::Send(conn, to, message)));
    }

    pub(crate) fn is(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }
}
