// The pages other than the overview, topics and the list of groups. They load on first use, to keep the first page light.
import type { Route } from "./lib/route.ts";
import { Access } from "./pages/access.tsx";
import { Account } from "./pages/account.tsx";
import { Audit } from "./pages/audit.tsx";
import { Client, Clients } from "./pages/clients.tsx";
import { Connect } from "./pages/connect.tsx";
import { Group } from "./pages/group.tsx";
import { MirrorLinks } from "./pages/mirror_links.tsx";
import { Node } from "./pages/node.tsx";
import { Nodes } from "./pages/nodes.tsx";
import { Schemas } from "./pages/schemas.tsx";
import { SearchPage } from "./pages/search.tsx";
import { Settings } from "./pages/settings.tsx";
import { Subject } from "./pages/subject.tsx";
import { TieredTopics } from "./pages/tiered_topics.tsx";
import { Transaction, Transactions } from "./pages/transactions.tsx";
import { Title } from "./parts/frame.tsx";
import { Empty } from "./parts/notice.tsx";

// The tabs of a topic that few visits need.
export { Produce } from "./pages/produce.tsx";
export { Configs } from "./parts/configs.tsx";

export function OtherPage({ path, query }: Route) {
  const [place, name] = path;
  const rest = path.slice(1);
  switch (place) {
    case "groups":
      return <Group key={name} path={rest} query={query} />;
    case "search":
      return <SearchPage query={query} />;
    case "transactions":
      return name ? <Transaction key={name} id={name} /> : <Transactions query={query} />;
    case "copies":
      return (
        <>
          <Title of="Mirrors and tiering" />
          <MirrorLinks />
          <TieredTopics />
        </>
      );
    case "clients":
      return name ? <Client key={name} id={name} query={query} /> : <Clients query={query} />;
    case "connect":
      return <Connect path={rest} query={query} />;
    case "schemas":
      return name ? <Subject key={name} subject={name} query={query} /> : <Schemas query={query} />;
    case "nodes":
      return name ? <Node key={name} path={rest} query={query} /> : <Nodes />;
    case "settings":
      return <Settings query={query} />;
    case "account":
      return <Account query={query} />;
    case "access":
      return <Access path={rest} query={query} />;
    case "audit":
      return <Audit query={query} />;
    default:
      return (
        <>
          <Title of="Page not found" />
          <Empty title="The link may be from a different version of the console" />
        </>
      );
  }
}
