import { render } from "preact";
import { asFailure } from "./api/client.ts";
import { useMay } from "./api/permissions.ts";
import { NO_PASSWORD_DIALOG } from "./api/transport.ts";
import { PLACES } from "./lib/places.ts";
import { type Route, useRoute } from "./lib/route.ts";
import { usePreferences } from "./lib/settings.ts";
import { Groups } from "./pages/groups.tsx";
import { Overview } from "./pages/overview.tsx";
import { Topic } from "./pages/topic.tsx";
import { Topics } from "./pages/topics.tsx";
import { AskForAccess } from "./parts/empty.tsx";
import { Frame, Title } from "./parts/frame.tsx";
import { Lazy } from "./parts/lazy.tsx";
import { Empty, Trouble } from "./parts/notice.tsx";

function Page() {
  const { path, query } = useRoute();
  const [place, name] = path;
  const rest = path.slice(1);
  // Every page shows its times again when the time zone changes.
  usePreferences();
  const may = useMay();
  const listed = PLACES.find((each) => each.path[0] === place);
  if (listed?.needs && may(...listed.needs) === false) {
    return (
      <>
        <Title of={listed.name} />
        <Empty title={`This page needs the ${listed.needs[0]} permission on the cluster`}>
          <AskForAccess />
        </Empty>
      </>
    );
  }
  switch (place) {
    case undefined:
      return <Overview />;
    case "topics":
      return name ? <Topic key={name} path={rest} query={query} /> : <Topics query={query} />;
    case "groups":
      return name ? <LazyPage path={path} query={query} /> : <Groups query={query} />;
    default:
      return <LazyPage path={path} query={query} />;
  }
}

function LazyPage(route: Route) {
  return <Lazy>{({ OtherPage }) => <OtherPage {...route} />}</Lazy>;
}

function App() {
  return (
    <Frame here={useRoute().path[0] ?? ""}>
      <Page />
    </Frame>
  );
}

async function begin(): Promise<void> {
  const place = document.getElementById("app");
  if (!place) return;
  const show = (): void => render(<App />, place);
  // This succeeds if no login is needed, or if the browser or a proxy supplies one.
  const probe = { headers: NO_PASSWORD_DIALOG, signal: AbortSignal.timeout(15_000) };
  const session = await fetch("api/session", probe).catch(() => undefined);
  void session?.body?.cancel();
  if (session?.ok) return show();
  try {
    await (await import("./sign_in/start.tsx")).start(place, session?.status === 401, show);
  } catch (error) {
    render(
      <Trouble what="The page could not be loaded" error={asFailure(error)} again={() => location.reload()} />,
      place,
    );
  }
}

if (document.readyState === "loading") addEventListener("DOMContentLoaded", begin);
else void begin();
