/** How a feature declares its control link messages, and the field schemas that many messages share. */
import { type TSchema, Type } from '../../../lib/schema.ts';

/** The declaration of one message type. */
export interface MessageDefinition {
  /** The fields of the payload. Unknown fields are allowed for forward compatibility. */
  readonly data: Readonly<Record<string, TSchema>>;
  /** Makes the message a request. This is the schema of the `result` in its `ack`. */
  readonly response?: TSchema;
  /**
   * Set if the response is a list that is only displayed. Invalid entries are then dropped, instead
   * of the whole response being rejected.
   */
  readonly isListing?: boolean;
  /**
   * Set if the controller sends the message again, if still relevant, when a node registers. The
   * node ignores such a message if it arrives on an old, replaced connection, because it may be
   * stale.
   */
  readonly isResentOnRegister?: boolean;
  /** The next step to suggest if the message cannot be sent because the node is not connected. */
  readonly offlineSuggestion?: string;
}

/** Message declarations, keyed by message type. */
export type MessageGroup = Readonly<Record<string, MessageDefinition>>;

/** Declares a feature's messages. The result must be listed in src/daemon/link-messages.ts. */
export function defineMessages<Group extends MessageGroup>(group: Group): Group {
  return group;
}

/** Combines the messages of several features. Throws if two of them declare the same type. */
export function mergeMessages(groups: readonly MessageGroup[]): MessageGroup {
  const merged: Record<string, MessageDefinition> = {};
  for (const [kind, definition] of groups.flatMap((group) => Object.entries(group))) {
    if (Object.hasOwn(merged, kind))
      throw new Error(`two features declare the link message ${kind}`);
    merged[kind] = definition;
  }
  return merged;
}

/** A string of at most `max` characters. */
export const text = (max: number) => Type.String({ maxLength: max });
/** The id of a node, task or stream. */
export const Id = Type.String({ minLength: 1, maxLength: 64, pattern: '^[A-Za-z0-9_-]+$' });
/** A non-negative integer that a JavaScript number represents exactly. */
export const SafeCount = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
/** An attempt number. */
export const Epoch = Type.Integer({ minimum: 1, maximum: 1_000_000_000 });
/** The fields that identify an attempt. */
export const AttemptRef = { task_id: Id, attempt: Epoch };
