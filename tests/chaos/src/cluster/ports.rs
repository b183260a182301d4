//! Reserves ports that a node can bind again after a restart. The kernel does not assign them to outgoing connections,
//! and other runs do not take them.

use std::{
    net::{Ipv4Addr, TcpListener},
    ops::Range,
};

use anyhow::bail;

/// The range lies below Linux's ephemeral ports (32768 and up), and above the ports that services commonly use.
const FIRST: u16 = 20_000;
const LAST: u16 = 32_000;
/// The number of ports per run.
const BLOCK: u16 = 32;

/// A block of consecutive ports, reserved for one run until it is dropped.
#[derive(Debug)]
pub(crate) struct Ports {
    /// Holds the block's first port, which no node uses. It shows other runs that the block is taken even while its
    /// nodes are down.
    _sign: TcpListener,
    left: Range<u16>,
}

impl Ports {
    /// Reserves a free block. The search starts at a different block in each run.
    pub(crate) fn reserve() -> anyhow::Result<Self> {
        let blocks = (LAST - FIRST) / BLOCK;
        let begin = (std::process::id() % u32::from(blocks)) as u16;
        for block in 0..blocks {
            let base = FIRST + (begin + block) % blocks * BLOCK;
            let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
            let Ok(sign) = bind(base) else {
                continue;
            };
            let left = base + 1..base + BLOCK;
            let held: Result<Vec<_>, _> = left.clone().map(bind).collect();
            if held.is_ok() {
                return Ok(Self { _sign: sign, left });
            }
        }
        bail!("no {BLOCK} consecutive free ports between {FIRST} and {LAST}");
    }

    /// Takes `count` unused ports from the block.
    pub(crate) fn take(&mut self, count: u32) -> Vec<u16> {
        let ports: Vec<_> = self.left.by_ref().take(count as usize).collect();
        assert_eq!(ports.len(), count as usize, "a block has ports for every node");
        ports
    }
}
