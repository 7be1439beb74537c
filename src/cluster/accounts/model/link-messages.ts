/** Control link messages for the audit log. */
import { Type } from '../../../lib/schema.ts';
import { defineMessages, text } from '../../../platform/link/model/define-messages.ts';

/** The listeners that authenticate clients outside the controller. */
export const authListeners = ['memory', 'tunnel', 'gateway'] as const;

/** The control link messages for the audit log, by message type. */
export const accountMessages = defineMessages({
  /** Reports that one of the node's listeners rejected a client's credential. */
  auth_failure: { data: { listener: Type.Enum(authListeners), address: text(64) } },
});
