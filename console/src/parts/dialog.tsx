import { type ComponentChildren, cloneElement, type VNode } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";
import { asFailure, type Failure } from "../api/client.ts";
import { Trouble } from "./notice.tsx";

interface DialogProps {
  title: string;
  close: () => void;
  children: ComponentChildren;
  class?: string;
}

/** A native dialog, which traps the focus, restores it and closes on Escape. */
export function Dialog({ title, close, children, class: name }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  useEffect(() => {
    const dialog = element.current;
    dialog?.showModal();
    dialog?.querySelector<HTMLElement>("input, select, textarea")?.focus();
    return () => dialog?.close();
  }, []);
  return (
    <dialog ref={element} class={name} onClose={close} aria-label={title}>
      <header>
        <h2>{title}</h2>
        <button type="button" class="plain" onClick={close} aria-label="Close">
          ✕
        </button>
      </header>
      {children}
    </dialog>
  );
}

interface FormProps {
  /** The submit button's label. */
  does: string;
  /** The reason why the form cannot be submitted yet; empty if it can. */
  waits?: string;
  kind?: "primary" | "danger" | "plain";
  /** The request changes nothing, so its failure leaves no doubt. */
  isDryRun?: boolean;
  run: () => Promise<void>;
  close?: () => void;
  children: ComponentChildren;
}

/** The second click of a double click must neither repeat a request nor confirm what the first has just shown. */
const DOUBLE_CLICK_MS = 600;

/** A form that submits one request at a time and shows its error. */
export function Form({ does, waits, kind = "primary", isDryRun, run, close, children }: FormProps) {
  const [error, fail] = useState<Failure>();
  const [isBusy, busy] = useState(false);
  // Two events may arrive before the state is rendered.
  const isSubmitting = useRef(false);
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (isSubmitting.current || waits) return;
    isSubmitting.current = true;
    busy(true);
    fail(undefined);
    const doubleClick = new Promise((resolve) => setTimeout(resolve, isDryRun ? 0 : DOUBLE_CLICK_MS));
    try {
      await run();
      await doubleClick;
    } catch (cause) {
      fail(asFailure(cause));
    }
    isSubmitting.current = false;
    busy(false);
  };
  return (
    <form onSubmit={submit}>
      {children}
      {error && <Rejection of={error} isDryRun={Boolean(isDryRun)} />}
      <footer>
        {waits && <span class="soft">{waits}</span>}
        {close && (
          <button type="button" onClick={close}>
            Cancel
          </button>
        )}
        <button type="submit" class={kind} disabled={isBusy || Boolean(waits)}>
          {isBusy ? "Working…" : does}
        </button>
      </footer>
    </form>
  );
}

/** Why a form's request failed. */
export function Rejection({ of, isDryRun }: { of: Failure; isDryRun?: boolean }) {
  if (of.isUncertain && !isDryRun) {
    return <Trouble what="The outcome is unknown, so check it before you try again" error={of} />;
  }
  return <Trouble what={of.isPolicyViolation ? "The cluster does not allow this" : "The request failed"} error={of} />;
}

interface FieldProps {
  name: string;
  hint?: string;
  /** One control. */
  children: VNode<{ id?: string; "aria-describedby"?: string }>;
}

/** A control with its name above and, where it needs one, an explanation below. */
export function Field({ name, hint, children }: FieldProps) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{name}</label>
      {cloneElement(children, { id, ...(hint && { "aria-describedby": `${id}-hint` }) })}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}
