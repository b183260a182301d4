import { type Permission, useMay, useMayListConnectors } from "../api/permissions.ts";
import { AUDIT_TOPIC } from "./audit_topic.ts";

export interface Place {
  /** The key that selects the page after `g`. */
  key: string;
  name: string;
  path: string[];
  /** The item of the header under which the page is, unless it has its own. */
  section?: string;
  needs?: Permission;
  /** The page's tabs, which Find offers too, by the last segment of their URL. */
  tabs?: Record<string, string>;
}

const DESCRIBE: Permission = ["DESCRIBE", "cluster"];

/** The top-level pages. Those for applications come first, and those for the cluster's operators are in sections. */
export const PLACES: Place[] = [
  { key: "o", name: "Overview", path: [] },
  { key: "t", name: "Topics", path: ["topics"] },
  { key: "f", name: "Search", path: ["search"] },
  { key: "g", name: "Groups", path: ["groups"] },
  { key: "r", name: "Schemas", path: ["schemas"] },
  { key: "k", name: "Connect", path: ["connect"] },
  { key: "n", name: "Nodes", path: ["nodes"], section: "Cluster", needs: DESCRIBE },
  { key: "c", name: "Clients", path: ["clients"], section: "Cluster", needs: DESCRIBE },
  { key: "x", name: "Transactions", path: ["transactions"], section: "Cluster", needs: DESCRIBE },
  { key: "m", name: "Mirrors & tiering", path: ["copies"], section: "Cluster", needs: DESCRIBE },
  { key: "s", name: "Settings", path: ["settings"], section: "Cluster", needs: ["DESCRIBE_CONFIGS", "cluster"] },
  {
    key: "a",
    name: "Access",
    path: ["access"],
    section: "Security",
    needs: DESCRIBE,
    tabs: { acls: "ACLs", users: "Users", quotas: "Quotas" },
  },
  { key: "u", name: "Audit", path: ["audit"], section: "Security" },
];

/** The pages that the user is known to be allowed to open. */
export function usePlaces(): Place[] {
  const may = useMay();
  const special: Record<string, boolean | undefined> = {
    connect: useMayListConnectors(),
    audit: useMay({ topic: AUDIT_TOPIC })("READ", "topic"),
  };
  return PLACES.filter(({ path: [first = ""], needs }) =>
    first in special ? special[first] : !needs || may(...needs),
  );
}

export interface Section {
  name: string;
  places: [Place, ...Place[]];
}

/** The items of the header. A section with only one page is named after that page. */
export function sectionsOf(places: Place[]): Section[] {
  const sections: Section[] = [];
  for (const place of places) {
    const last = sections.at(-1);
    if (place.section && last?.places[0].section === place.section) {
      last.name = place.section;
      last.places.push(place);
    } else {
      sections.push({ name: place.name, places: [place] });
    }
  }
  return sections;
}
