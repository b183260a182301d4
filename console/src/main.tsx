import { render } from "preact";
import { useRoute } from "./lib/route.ts";
import { Access } from "./pages/access.tsx";
import { Client, Clients } from "./pages/clients.tsx";
import { Group } from "./pages/group.tsx";
import { Groups } from "./pages/groups.tsx";
import { MirrorLinks } from "./pages/mirror_links.tsx";
import { Node } from "./pages/node.tsx";
import { Nodes } from "./pages/nodes.tsx";
import { Overview } from "./pages/overview.tsx";
import { Schemas } from "./pages/schemas.tsx";
import { Settings } from "./pages/settings.tsx";
import { Subject } from "./pages/subject.tsx";
import { TieredTopics } from "./pages/tiered_topics.tsx";
import { Topic } from "./pages/topic.tsx";
import { Topics } from "./pages/topics.tsx";
import { Transaction, Transactions } from "./pages/transactions.tsx";
import { Frame, Title } from "./parts/frame.tsx";
import { Empty } from "./parts/notice.tsx";

function Page() {
  const { path, query } = useRoute();
  const [place, name] = path;
  const rest = path.slice(1);
  switch (place) {
    case undefined:
      return <Overview />;
    case "topics":
      return name ? <Topic key={name} path={rest} query={query} /> : <Topics query={query} />;
    case "groups":
      return name ? <Group key={name} path={rest} query={query} /> : <Groups query={query} />;
    case "transactions":
      return name ? <Transaction key={name} id={name} /> : <Transactions query={query} />;
    case "copies":
      return (
        <>
          <Title of="Copies" />
          <MirrorLinks />
          <TieredTopics />
        </>
      );
    case "clients":
      return name ? <Client key={name} id={name} query={query} /> : <Clients query={query} />;
    case "schemas":
      return name ? <Subject key={name} subject={name} query={query} /> : <Schemas query={query} />;
    case "nodes":
      return name ? <Node key={name} path={rest} query={query} /> : <Nodes />;
    case "settings":
      return <Settings query={query} />;
    case "access":
      return <Access path={rest} query={query} />;
    default:
      return (
        <>
          <Title of="Page not found" />
          <Empty title="The link may be from a different version of the console" />
        </>
      );
  }
}

function App() {
  return (
    <Frame here={useRoute().path[0] ?? ""}>
      <Page />
    </Frame>
  );
}

function begin(): void {
  const place = document.getElementById("app");
  if (place) render(<App />, place);
}

if (document.readyState === "loading") addEventListener("DOMContentLoaded", begin);
else begin();
