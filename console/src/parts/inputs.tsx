// Labelled form controls, and a dialog that confirms a change.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { useSession } from "../api/asked.ts";
import { type Permission, useMay } from "../api/permissions.ts";
import { Dialog, Field, Form } from "./dialog.tsx";

interface InputProps {
  name: string;
  hint?: string;
  value: string;
  set: (value: string) => void;
}

export function TextField({ name, hint, value, set, isSecret }: InputProps & { isSecret?: boolean }) {
  const onInput = (event: { currentTarget: HTMLInputElement }): void => set(event.currentTarget.value);
  return (
    <Field name={name} hint={hint ?? ""}>
      {isSecret ? (
        <input type="password" value={value} autocomplete="new-password" onInput={onInput} />
      ) : (
        <input type="text" value={value} autocomplete="off" spellcheck={false} onInput={onInput} />
      )}
    </Field>
  );
}

/** A choice among `options`, which are values or their labels by value. */
export function SelectField({
  name,
  hint,
  value,
  set,
  options,
}: InputProps & { options: string[] | Record<string, string> }) {
  const labels = Array.isArray(options) ? options.map((option) => [option, option]) : Object.entries(options);
  return (
    <Field name={name} hint={hint ?? ""}>
      <select value={value} onChange={(event) => set(event.currentTarget.value)}>
        {labels.map(([option, label]) => (
          <option key={option} value={option}>
            {label}
          </option>
        ))}
      </select>
    </Field>
  );
}

interface ChangeButtonProps {
  run: () => void;
  label?: string;
  isQuiet?: boolean;
  /** The button is left out unless the user has these permissions. */
  needs?: Permission[];
  /** The topic that `needs` refers to. */
  topic?: string;
  children: string;
}

/** A button that starts a change. It is disabled while the console is read-only. */
export function ChangeButton({ run, label, isQuiet, needs = [], topic = "", children }: ChangeButtonProps) {
  const isReadOnly = useSession().data?.access === "read";
  const may = useMay({ topic });
  if (!needs.every((permission) => may(...permission))) return null;
  return (
    <button type="button" class={isQuiet ? "quiet" : undefined} disabled={isReadOnly} aria-label={label} onClick={run}>
      {children}
    </button>
  );
}

interface ConfirmProps {
  title: string;
  does: string;
  /** The name that the user must type, for a change that loses data. */
  name?: string;
  /** What the user should know beyond the dialog's sentence. */
  details?: ComponentChildren;
  run: () => Promise<void>;
  close: () => void;
  children: ComponentChildren;
}

export function Confirm({ title, does, name, details, run, close, children }: ConfirmProps) {
  const [typed, type] = useState("");
  const waits = name === undefined || typed === name ? "" : "The name does not match yet";
  return (
    <Dialog title={title} close={close}>
      <Form does={does} kind="danger" waits={waits} run={() => run().then(close)} close={close}>
        <p>{children}</p>
        {details}
        {name !== undefined && <TextField name={`Type ${name} to confirm`} value={typed} set={type} />}
      </Form>
    </Dialog>
  );
}
