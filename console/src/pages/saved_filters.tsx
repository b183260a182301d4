// The filters that the user has saved for a topic, each with its start, partitions and columns.
import { useState } from "preact/hooks";
import { advance, type Query } from "../lib/route.ts";
import { type SavedFilter, selectionOf } from "../lib/saved.ts";
import { plain } from "../lib/text.ts";
import { Dialog, Form } from "../parts/dialog.tsx";
import { TextField } from "../parts/inputs.tsx";
import { Text } from "../parts/text.tsx";

interface SavedFiltersProps {
  filters: SavedFilter[];
  query: Query;
  cols: string;
  save: (filters: SavedFilter[]) => boolean;
}

export function SavedFilters({ filters, query, cols: columns, save }: SavedFiltersProps) {
  const current = { q: query.q ?? "", cols: columns, selection: selectionOf(query) };
  const isCurrent = ({ q, selection }: Pick<SavedFilter, "q" | "selection">): boolean =>
    JSON.stringify([q, selection]) === JSON.stringify([current.q, current.selection]);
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
      {filters.map(({ name, q, cols, selection }) => (
        <span key={name} class="chip">
          <button
            type="button"
            title={plain(q)}
            aria-pressed={isCurrent({ q, selection })}
            onClick={() =>
              advance(isCurrent({ q, selection }) ? { q: "", cols: "", ...selectionOf({}) } : { q, cols, ...selection })
            }
          >
            <Text of={name} />
          </button>
          <button type="button" aria-label={`Remove the filter ${plain(name)}`} onClick={() => save(without(name))}>
            ✕
          </button>
        </span>
      ))}
      {current.q && !filters.some((each) => isCurrent(each) && each.cols === current.cols) && (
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
              hint="This browser keeps the filter with its start, partitions and columns. To share them, send the page's link."
              value={typed}
              set={type}
            />
          </Form>
        </Dialog>
      )}
    </div>
  );
}
