/** The description of the control link's messages that the daemon passes to both ends of a link. */
import { MusterError } from '../../../lib/errors.ts';
import { Type } from '../../../lib/schema.ts';
import { type MessageDefinition, type MessageGroup, mergeMessages } from './define-messages.ts';
import { envelopeFields, type LinkRequestType, type MessageType } from './messages.ts';

/** Allow lists, so that a new message type is closed to untrusted nodes until it is added. */
interface TrustRules {
  readonly acceptedFromUntrusted: ReadonlySet<MessageType>;
  readonly sentToUntrusted: ReadonlySet<MessageType>;
  readonly sentOnlyToGateways: ReadonlySet<MessageType>;
}

export interface LinkProtocol extends TrustRules {
  readonly definitions: {
    readonly [Kind in MessageType]: MessageDefinition &
      (Kind extends LinkRequestType ? Required<Pick<MessageDefinition, 'response'>> : unknown);
  };
  /** The schema of each message type, including the envelope. */
  readonly schemas: Readonly<Record<MessageType, ReturnType<typeof messageSchema>>>;
}

/**
 * Throws if two groups declare the same message type.
 * @param groups The groups in `MessageRegistry`.
 */
export function defineProtocol(groups: readonly MessageGroup[], trust: TrustRules): LinkProtocol {
  const definitions = mergeMessages(groups);
  const schemas = Object.fromEntries(
    Object.entries(definitions).map(([kind, definition]) => [
      kind,
      messageSchema(kind, definition),
    ]),
  );
  // `MessageType` is derived from the same groups, so both tables have its keys.
  return { ...trust, definitions, schemas } as LinkProtocol;
}

function messageSchema(kind: string, { data }: MessageDefinition) {
  return Type.Object({
    message_type: Type.Literal(kind),
    ...envelopeFields,
    data: Type.Object(data),
  });
}

/** The error for a message that the trust rules do not allow. */
export function requiresTrust(kind: MessageType): MusterError {
  return new MusterError('PERMISSION_DENIED', `the node is untrusted, and ${kind} requires trust`, {
    reason: { code: 'untrusted_node' },
    suggestion: 'an admin can run: muster nodes trust NODE',
  });
}
