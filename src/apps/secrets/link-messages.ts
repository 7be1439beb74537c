/** Control link messages for secrets. */
import { Type } from '../../lib/schema.ts';
import { AttemptRef, defineMessages } from '../../platform/link/model/define-messages.ts';

/** The messages by type. */
export const secretMessages = defineMessages({
  /** Requests the secrets of an attempt that the node is about to start. */
  secrets_request: {
    data: AttemptRef,
    /** Base64-encoded secret values by name. */
    response: Type.Object({ values: Type.Record(Type.String(), Type.String()) }),
  },
});
