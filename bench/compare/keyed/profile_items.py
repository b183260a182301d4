"""Assigns samples to the items of work that Ottla and the floor are compared by.

Optimised binaries have no frame pointers, so inlined code counts towards the function that contains it.
"""

import re
from collections import defaultdict

from ..runs import Figures

# The first match wins. Names without a path are those of libc and of the floor.
ITEMS = {
    "Kernel: page faults and mappings": r"^kernel .*(page_fault|do_mem_abort|vm_mmap|_sys_(m(un|re)?map|madvise|mprotect|brk))",
    "Kernel: syncs": r"^kernel .*(_sys_(f(data)?sync|sync)|do_fsync)",
    "Kernel: sockets": r"^kernel .*(_sys_(send|recv)|;sock_(read|write)|do_sendfile)",
    "Kernel: file writes": r"^kernel .*(_sys_(pwrite|fallocate|ftruncate)|(file|buffered)_write_iter)",
    "Kernel: file reads": r"^kernel .*_sys_pread",
    "Kernel: epoll, futex, scheduling": r"^kernel .*(_sys_(epoll|futex|sched|\w*sleep)|eventfd|timerfd|schedule)",
    "Kernel: interrupts": r"^kernel (asm_sysvec|\w+_interrupt)",
    "Kernel: other": r"^kernel ",
    "System call wrappers": r"^(_|GI|libc)*(syscall|send|recv|p?read|p?write|epoll_|f(data)?sync|futex|\w*(sleep|asynccancel))[\w.@]*$",
    "Copying": r"^_*mem(cpy|move|set)",
    "Allocator": r"^\w*(alloc|memalign|tcache|unlink_chunk)[\w.@]*$|^(_int_|__libc_|c)?free|__r(ust|dl)_\w*alloc|alloc::raw_vec",
    "Checksums": r"crc32|crc_fast|verify_crc",
    "Clock": r"vdso|clock_gettime|(std|core)::(\w+::)*time::|quanta::|wall_(ms|time)|^now_us",
    "Metrics": r"metric|[hH]istogram|broker::monitoring",
    "HTTP/2, gRPC, protobuf": r"\b(h2|hyper\w*|http\w*|tonic\w*|prost|tower\w*|transport)::",
    "Validation, authorization": r"validat|authoriz|security::|service::access|protocol::(batch|record)",
    "Journal": r"\bjournal(::|_)|storage::flush|^(take_group|sync_groups)",
    "Fetch": r"\bbroker.*([fF]etch|change_queue)|^fetch_|^(put_partition|release_before)",
    "Replication streams": r"replication::(streams|exchange)|^(replication_|on_message|on_readable|acknowledge)",
    "Partition state": r"replication::|broker::partitions|\bmetadata::",
    "Log, indexes, producer state": r"storage::|^(log_|write_tail|sync_segments)",
    "Kafka protocol and connection": r"\b(broker\w*|server|\w*protocol)::|^(produce_|request_|network_|on_client|main$)",
    "tokio": r"\b(tokio\w*|mio|futures\w*)::",
    "Collections, buffers, locks": r"\b(core|alloc|std|bytes|hashbrown|indexmap|imbl|smallvec|slab|arc_swap|parking_lot\w*)::|pthread|memcmp",
    "User space: other": r"",
}


def item_of(location: str) -> str:
    return next(item for item, pattern in ITEMS.items() if re.search(pattern, location))


def cores_by_item(profiled: Figures) -> dict[str, float]:
    cores: dict[str, float] = defaultdict(float)
    for location, samples in profiled["samples"].items():
        for item in (item_of(location), "Kernel" if location.startswith("kernel ") else "User space", "Total"):
            cores[item] += samples / profiled["samples_per_core"]
    return {item: cores[item] for item in (*ITEMS, "Kernel", "User space", "Total")}
