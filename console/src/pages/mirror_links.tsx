// The links that copy topics from other clusters.

import { call } from "../api/client.ts";
import { usePoll } from "../api/poll.ts";
import type { MirrorLinkDescription } from "../api/proto.ts";
import { count, counted } from "../lib/format.ts";
import { QueryResult } from "../parts/notice.tsx";
import { State, type Tone } from "../parts/state.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Prose, Text } from "../parts/text.tsx";

function tone(link: MirrorLinkDescription): Tone {
  if (link.problems.length > 0) return "bad";
  if (link.state === "paused") return "warn";
  return link.state === "starting" ? "none" : "ok";
}

const LINKS: Column<MirrorLinkDescription>[] = [
  { name: "link", title: "Link", kind: "wide", cell: (link) => <Text of={link.name} /> },
  { name: "state", title: "State", cell: (link) => <State tone={tone(link)}>{link.state}</State> },
  { name: "source", title: "Source cluster", from: "middle", cell: (link) => <Text of={link.sourceClusterId} /> },
  { name: "topics", title: "Topics", from: "middle", cell: (link) => count(link.topicCount) },
  { name: "promoted", title: "Promoted", from: "middle", cell: (link) => count(link.promotedTopicCount) },
  { name: "lag", title: "Lag in offsets", cell: (link) => (link.lag === undefined ? "unknown" : count(link.lag)) },
];

export function MirrorLinks() {
  const known = usePoll("mirror-links", (signal) => call("DescribeMirrorLinks", {}, { signal }), 5_000);
  return (
    <section class="moves">
      <h2>Mirror links</h2>
      <QueryResult of={known} what="Mirror links">
        {({ links }) =>
          links.length === 0 ? (
            <p class="soft">No link copies topics from another cluster.</p>
          ) : (
            <>
              <Table caption={counted(links.length, "link")} columns={LINKS} rows={links} id={(link) => link.name} />
              <ul class="link-problems">
                {links.flatMap(({ name, problems }) =>
                  problems.map((problem) => (
                    <li key={`${name} ${problem}`}>
                      <b>
                        <Text of={name} />
                      </b>
                      : <Prose of={problem} />
                    </li>
                  )),
                )}
              </ul>
            </>
          )
        }
      </QueryResult>
    </section>
  );
}
