// Saves all matches of a search as a file. The broker writes its text.
import { useEffect, useRef, useState } from "preact/hooks";
import { type ApiRequest, asFailure, Failure, isAbort, stream, TokenExpired } from "../api/client.ts";
import type { FindProgress } from "../api/proto.ts";
import { counted } from "../lib/format.ts";
import { save } from "../lib/save.ts";
import { continued, joined } from "../lib/use_search.ts";
import { Trouble } from "../parts/notice.tsx";
import { say } from "../parts/said.tsx";

const FORMATS = [
  { name: "JSON Lines", extension: "jsonl", exportFormat: "EXPORT_FORMAT_JSON_LINES" },
  { name: "CSV", extension: "csv", exportFormat: "EXPORT_FORMAT_CSV" },
] as const;

/** Runs an export to its end, or throws. The parts are blobs, which a browser can move to its disk. */
async function exported(
  request: ApiRequest<"Find">,
  signal: AbortSignal,
  report: (progress: FindProgress) => void,
): Promise<{ parts: Blob[]; progress: FindProgress }> {
  const parts: Blob[] = [];
  let progress: FindProgress | undefined;
  for (;;) {
    const start = progress;
    // Text counts only once a progress covers it, because a continuation would repeat it.
    let pending: string[] = [];
    try {
      for await (const response of stream("Find", continued(request, start), signal)) {
        pending.push(response.text);
        if (!response.progress) continue;
        parts.push(new Blob(pending));
        pending = [];
        progress = joined(start, response.progress);
        report(progress);
      }
    } catch (error) {
      if (error instanceof TokenExpired && progress?.remaining.length) continue;
      throw error;
    }
    if (progress?.end === "ALL_SEARCHED") return { parts, progress };
    throw new Failure("UNKNOWN", "The broker's response ended early");
  }
}

/** `name` is the file's name without an extension. */
export function Export({ name, request }: { name: string; request: ApiRequest<"Find"> }) {
  const [found, report] = useState<string>();
  const [trouble, fail] = useState<{ what: string; error: Failure }>();
  const running = useRef<AbortController | undefined>(undefined);
  useEffect(() => () => running.current?.abort(), []);
  const run = async ({ extension, exportFormat }: (typeof FORMATS)[number]): Promise<void> => {
    const { limit: _limit, cutToBytes: _cut, ...selection } = request;
    running.current = new AbortController();
    report("0");
    fail(undefined);
    try {
      const whole = { ...selection, newestFirst: false, exportFormat };
      const { parts, progress } = await exported(whole, running.current.signal, ({ found }) => report(found));
      const records = counted(progress.found, "record");
      const isComplete = progress.omissions.length === 0;
      save(`${name}${isComplete ? "" : "-incomplete"}.${extension}`, parts);
      if (isComplete) say(`Exported ${records}`);
      else
        fail({ what: `The export has only ${records}`, error: new Failure("UNKNOWN", progress.omissions.join("; ")) });
    } catch (error) {
      if (!isAbort(error)) fail({ what: "The export failed, and nothing was saved", error: asFailure(error) });
    }
    report(undefined);
  };
  return (
    <div class="export">
      {trouble && <Trouble {...trouble} />}
      {found === undefined ? (
        FORMATS.map((format) => (
          <button key={format.name} type="button" onClick={() => run(format)}>
            Export as {format.name}
          </button>
        ))
      ) : (
        <p class="progress" role="status">
          Exporting… {counted(found, "record")} so far
          <button type="button" onClick={() => running.current?.abort()}>
            Cancel
          </button>
        </p>
      )}
    </div>
  );
}
