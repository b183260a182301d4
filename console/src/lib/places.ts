/** The top-level pages, each with the key that selects it after `g`. */
export const PLACES = [
  { key: "o", name: "Overview", path: [] },
  { key: "t", name: "Topics", path: ["topics"] },
  { key: "g", name: "Groups", path: ["groups"] },
  { key: "x", name: "Transactions", path: ["transactions"] },
  { key: "c", name: "Clients", path: ["clients"] },
  { key: "r", name: "Schemas", path: ["schemas"] },
  { key: "m", name: "Copies", path: ["copies"] },
  { key: "n", name: "Nodes", path: ["nodes"] },
  { key: "s", name: "Settings", path: ["settings"] },
  { key: "a", name: "Access", path: ["access"] },
];
