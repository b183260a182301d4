import { parts } from "../lib/text.ts";

/** Renders the product's own text, with code between backticks. */
export function Prose({ of }: { of: string }) {
  return (
    <>
      {of.split("`").map((part, at) => (
        <Text key={at} of={part} class={at % 2 === 1 ? "code" : undefined} />
      ))}
    </>
  );
}

/** Renders untrusted text, such as keys, group ids and hosts, isolated from the surrounding text. */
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
