/** Control link messages for the service state that workers keep. */
import { Type, type Wire } from '../../../lib/schema.ts';
import { defineMessages, text } from '../../../platform/link/model/define-messages.ts';

/** The state must fit in one line of the link. */
export const sealedLengthMax = 1_000_000;

export const SealedState = Type.Object({
  generation: Type.Number(),
  sequence: Type.Number(),
  sealed: text(sealedLengthMax),
});
export type SealedState = Wire<typeof SealedState>;

/** The messages by type. */
export const recoveryMessages = defineMessages({
  /** The state for a worker to keep, or its response to `service_state_wanted`. */
  service_state: { data: SealedState.properties },
  /** Replaces the acknowledgement of a registration if the node has a newer state than the store. */
  service_state_wanted: { data: {} },
});
