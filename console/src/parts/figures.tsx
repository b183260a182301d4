import { Text } from "./text.tsx";

export type Figure = [name: string, value: string | undefined, address?: string | undefined];

/** A row of named values. Those that are undefined are left out. */
export function Figures({ of, isCompact }: { of: Figure[]; isCompact?: boolean }) {
  return (
    <dl class={isCompact ? "figures compact" : "figures"}>
      {of.map(
        ([name, value, address]) =>
          value !== undefined && (
            <div key={name}>
              <dt>{name}</dt>
              <dd>
                {address ? (
                  <a href={address}>
                    <Text of={value} />
                  </a>
                ) : (
                  <Text of={value} />
                )}
              </dd>
            </div>
          ),
      )}
    </dl>
  );
}
