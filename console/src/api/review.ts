// Asks the broker what a change would do, and holds the change back until the user has seen the answer.
import { useState } from "preact/hooks";
import { type ApiRequest, call } from "./client.ts";
import type { ReviewChangeResponse } from "./proto.ts";

export interface Review {
  /** The review of the form's current contents, if it has anything to say. The next submission confirms it. */
  shown: ReviewChangeResponse | undefined;
  /** Calls `apply` if the change needs no confirmation, or has just been confirmed. */
  submit: (change: ApiRequest<"ReviewChange">, apply: (plannedOn: string) => Promise<void>) => Promise<void>;
}

/** `contents` is what the user has entered. A review of other contents is dropped. */
export function useReview(contents: unknown): Review {
  const key = JSON.stringify(contents);
  const [last, keep] = useState<{ key: string; review: ReviewChangeResponse }>();
  const shown = last?.key === key ? last.review : undefined;
  const submit: Review["submit"] = async (change, apply) => {
    const review = shown ?? (await call("ReviewChange", change));
    if (!shown && (review.warnings.length > 0 || review.dataLoss)) return keep({ key, review });
    try {
      await apply(review.plannedOn);
    } finally {
      keep(undefined);
    }
  };
  return { shown, submit };
}
