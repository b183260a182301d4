import { useState } from "preact/hooks";
import { useGroups, useTopics } from "../api/asked.ts";
import { usePlaces } from "../lib/places.ts";
import { go, to } from "../lib/route.ts";
import { plain } from "../lib/text.ts";
import { Dialog } from "./dialog.tsx";
import { Text } from "./text.tsx";

interface Target {
  name: string;
  kind: string;
  address: string;
}

const SHOWN = 12;

/** Ranks a match: at the start of the name, at the start of a word, anywhere, or none. */
export function rank(name: string, typed: string): number {
  const at = name.toLowerCase().indexOf(typed.toLowerCase());
  if (at < 0) return 0;
  return at === 0 ? 3 : /[a-z0-9]/i.test(name[at - 1] ?? "") ? 1 : 2;
}

function useTargets(typed: string): Target[] {
  const topics = useTopics().data?.topics ?? [];
  const groups = useGroups().data?.groups ?? [];
  const places = usePlaces();
  const tabs = places.flatMap(({ path, tabs = {} }) =>
    Object.entries(tabs).map(([tab, name]) => ({ name, kind: "page", address: to([...path, tab]) })),
  );
  const all: Target[] = [
    ...places.map(({ name, path }) => ({ name, kind: "page", address: to(path) })),
    ...tabs,
    { name: "Your account", kind: "page", address: to(["account"]) },
    ...topics.map(({ name }) => ({ name, kind: "topic", address: to(["topics", name]) })),
    ...groups.map(({ groupId }) => ({ name: groupId, kind: "group", address: to(["groups", groupId]) })),
  ];
  if (!typed) return all.slice(0, SHOWN);
  return all
    .map((target) => ({ target, fits: rank(target.name, typed) }))
    .filter(({ fits }) => fits > 0)
    .sort((one, other) => other.fits - one.fits || one.target.name.length - other.target.name.length)
    .slice(0, SHOWN)
    .map(({ target }) => target);
}

export function Palette({ close }: { close: () => void }) {
  const [typed, type] = useState("");
  const [chosen, choose] = useState(0);
  const targets = useTargets(typed.trim());
  const open = (target: Target | undefined): void => {
    if (!target) return;
    close();
    go(target.address);
  };
  const pressed = (event: KeyboardEvent): void => {
    const step = event.key === "ArrowDown" ? 1 : event.key === "ArrowUp" ? -1 : 0;
    if (step !== 0) choose((chosen + step + targets.length) % Math.max(1, targets.length));
    else if (event.key === "Enter") open(targets[chosen]);
    else return;
    event.preventDefault();
  };
  return (
    <Dialog title="Go to" close={close} class="palette">
      <input
        type="text"
        role="combobox"
        aria-expanded="true"
        aria-controls="targets"
        aria-activedescendant={targets[chosen] && `target-${chosen}`}
        aria-label="A topic, a group or a page"
        placeholder="A topic, a group or a page"
        autocomplete="off"
        spellcheck={false}
        value={typed}
        onInput={(event) => {
          type(event.currentTarget.value);
          choose(0);
        }}
        onKeyDown={pressed}
      />
      <div id="targets" role="listbox" aria-label="Results">
        {targets.map((target, at) => (
          // biome-ignore lint/a11y/useKeyWithClickEvents: the keys are the field's
          <div
            key={`${target.kind} ${target.name}`}
            id={`target-${at}`}
            role="option"
            tabIndex={-1}
            aria-selected={at === chosen}
            aria-label={`${target.kind} ${plain(target.name)}`}
            onClick={() => open(target)}
          >
            <Text of={target.name} />
            <span class="soft">{target.kind}</span>
          </div>
        ))}
      </div>
      {targets.length === 0 && <p class="soft">No topic, group or page matches.</p>}
    </Dialog>
  );
}
