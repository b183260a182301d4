// The filters that the user has saved for a topic, each with its columns.
import { useState } from "preact/hooks";
import { refine } from "../lib/route.ts";
import type { SavedFilter } from "../lib/saved.ts";
import { plain } from "../lib/text.ts";
import { Dialog, Form } from "../parts/dialog.tsx";
import { TextField } from "../parts/inputs.tsx";
import { Text } from "../parts/text.tsx";

interface SavedFiltersProps {
  filters: SavedFilter[];
  current: Omit<SavedFilter, "name">;
  save: (filters: SavedFilter[]) => boolean;
}

export function SavedFilters({ filters, current, save }: SavedFiltersProps) {
  const [typed, type] = useState<string>();
  const close = (): void => type(undefined);
  const without = (name: string): SavedFilter[] => filters.filter((each) => each.name !== name);
  const newName = typed?.trim() || current.q;
  const add = async (): Promise<void> => {
    if (!save([...without(newName), { name: newName, ...current }]))
      throw new Error("The browser's storage is full or blocked. Bookmark this page instead");
    close();
  };
  return (
    <div class="saved">
      {filters.map(({ name, q, cols }) => (
        <span key={name} class="chip">
          <button
            type="button"
            title={plain(q)}
            aria-pressed={q === current.q}
            onClick={() => refine(q === current.q ? { q: "", cols: "" } : { q, cols })}
          >
            <Text of={name} />
          </button>
          <button type="button" aria-label={`Remove the filter ${plain(name)}`} onClick={() => save(without(name))}>
            ✕
          </button>
        </span>
      ))}
      {current.q && !filters.some(({ q, cols }) => q === current.q && cols === current.cols) && (
        <button type="button" onClick={() => type("")}>
          Save this filter…
        </button>
      )}
      {typed !== undefined && (
        <Dialog title="Save this filter" close={close}>
          <Form does={without(newName).length < filters.length ? "Replace" : "Save"} run={add} close={close}>
            <Text class="code" of={current.q} />
            <TextField
              name="Name"
              hint="This browser keeps the filter and its columns. To share them, send the page's link."
              value={typed}
              set={type}
            />
          </Form>
        </Dialog>
      )}
    </div>
  );
}
