/** The envelope and version of control link messages, and the types derived from their declarations. */
import type { VersionProblem } from '../../../domain/nodes/liveness.ts';
import { printable } from '../../../lib/printable.ts';
import { type Static, type TSchema, Type } from '../../../lib/schema.ts';
import type { coreMessages } from './core-messages.ts';
import { Id, type MessageDefinition, text } from './define-messages.ts';

/**
 * The version of the link protocol, which a node sends when it registers. New messages and optional fields
 * need no new version. Only the controller judges it, so that a later controller can accept older nodes.
 */
export const linkVersion = 9;
/** The oldest version that a controller accepts. It must include the previous minor release. */
const linkVersionMin = 9;

/** The fields that every message has besides `message_type` and `data`. */
export const envelopeFields = {
  /** Node id of the sender. Must match the sender's certificate. */
  sender_id: Id,
  target_id: Id,
  message_id: text(128),
  reply_to: Type.Optional(text(128)),
  /** ISO 8601, UTC. Informational only. */
  timestamp: text(40),
};

/** Combines a tuple of message groups into one. */
export type Merged<Groups> = Groups extends readonly [infer First, ...infer Rest]
  ? First & Merged<Rest>
  : unknown;

/**
 * The declarations of all messages, by type. src/daemon/link-messages.ts adds those of the features by
 * declaration merging, which spares every user of a link a type parameter.
 */
export interface MessageRegistry extends Merged<[typeof coreMessages]> {}

type ObjectOf<Fields extends MessageDefinition['data']> = Static<
  ReturnType<typeof Type.Object<Fields>>
>;
// A lookup table lets the compiler resolve each type once instead of at every call site.
type Payloads = { [Kind in MessageType]: ObjectOf<MessageRegistry[Kind]['data']> };

/** The value of `message_type`. */
export type MessageType = keyof MessageRegistry;

/** The payload of a message type. */
export type DataOf<Kind extends MessageType> = Payloads[Kind];

/** A message as it is sent on the link. */
export type LinkMessage = {
  [Kind in MessageType]: ObjectOf<typeof envelopeFields> & {
    message_type: Kind;
    data: DataOf<Kind>;
  };
}[MessageType];

/** A message before the link adds its sender, target, id and timestamp. */
export type OutgoingMessage = {
  [Kind in MessageType]: {
    readonly message_type: Kind;
    readonly message_id?: string;
    readonly reply_to?: string;
    readonly data: DataOf<Kind>;
  };
}[MessageType];

type Responses = {
  [Kind in MessageType as MessageRegistry[Kind] extends { response: TSchema }
    ? Kind
    : never]: MessageRegistry[Kind] extends { response: infer Schema extends TSchema }
    ? Static<Schema>
    : never;
};

/** The message types that expect a response. */
export type LinkRequestType = keyof Responses;

/** The result in the `ack` of a request. */
export type LinkResponse<Kind extends LinkRequestType> = Responses[Kind];

/** Whether this controller accepts a node with this link version. */
export function acceptsLinkVersion(version = 0): boolean {
  return version >= linkVersionMin && version <= linkVersion;
}

/** Returns null if this controller accepts the version with which a node registers. */
export function versionProblemOf({
  link_version: nodeLinkVersion = 0,
  device_info: { version },
}: DataOf<'register'>): VersionProblem | null {
  if (acceptsLinkVersion(nodeLinkVersion)) return null;
  const isOld = nodeLinkVersion < linkVersionMin;
  return {
    details: `Muster ${printable(version)} is too ${isOld ? 'old' : 'new'} for the controller`,
    suggestion: isOld
      ? 'run on that node: sudo muster upgrade'
      : 'run on the controller: sudo muster upgrade FILE',
  };
}
