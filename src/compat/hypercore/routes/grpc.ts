import protobuf from 'protobufjs';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import text from './cluster.proto' with { type: 'text' };

/** Names of fields stay as they are written: those of JSON are the same. */
const { root } = protobuf.parse(text, { keepCase: true });
const service = root.lookupService('cluster.services.api.ClusterService');
service.resolveAll();

const headBytes = 5;

/** The one message of a call. Throws INVALID_ARGUMENT, METHOD_NOT_ALLOWED (it is compressed). */
export function decodeRequest(rpc: string, body: Buffer): object {
  if (body[0] === 1) {
    throw new MusterError('METHOD_NOT_ALLOWED', 'messages are not taken compressed here');
  }
  if (body.length < headBytes || body.readUInt32BE(1) !== body.length - headBytes) {
    throw new MusterError('INVALID_ARGUMENT', 'this is not one message of gRPC');
  }
  const type = typeOf(rpc, 'resolvedRequestType');
  try {
    return type.toObject(type.decode(body.subarray(headBytes)), { longs: Number });
  } catch (cause) {
    const { message } = toMusterError(cause);
    throw new MusterError('INVALID_ARGUMENT', 'this is no message for this call', {
      details: `${message}: see cluster.proto`,
      cause,
    });
  }
}

/** @param answer as `cluster.proto` says */
export function encodeAnswer(rpc: string, answer: object): Buffer {
  const type = typeOf(rpc, 'resolvedResponseType');
  const message = type.encode(type.fromObject(answer)).finish();
  const head = Buffer.alloc(headBytes);
  head.writeUInt32BE(message.length, 1);
  return Buffer.concat([head, message]);
}

function typeOf(rpc: string, side: 'resolvedRequestType' | 'resolvedResponseType'): protobuf.Type {
  const type = service.methods[rpc]?.[side];
  if (!type) throw new Error(`cluster.proto has no ${rpc}`);
  return type;
}
