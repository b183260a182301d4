import { parts } from "../lib/text.ts";

/** Sentences of the product, with code between backticks. */
export function Prose({ of }: { of: string }) {
  return (
    <>
      {of.split("`").map((part, at) => (
        <Text key={at} of={part} class={at % 2 === 1 ? "code" : undefined} />
      ))}
    </>
  );
}

/** Text of strangers: topics' keys, groups' names, hosts, settings. It stays apart from what stands beside it. */
export function Text({ of, class: name }: { of: string; class?: string | undefined }) {
  return (
    <bdi class={name}>
      {parts(of).map((part) =>
        typeof part === "string" ? (
          part
        ) : (
          <span class="unseen" title="An invisible character">
            {part.escape}
          </span>
        ),
      )}
    </bdi>
  );
}
