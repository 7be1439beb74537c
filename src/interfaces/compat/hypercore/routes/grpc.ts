/** Encodes and decodes the length-prefixed gRPC messages of Hypercore's cluster API. */
import protobuf from 'protobufjs';
import { MusterError, toMusterError } from '../../../../lib/errors.ts';
import text from './cluster.proto' with { type: 'text' };

/** `keepCase` keeps field names in snake_case, so that they match the JSON routes. */
export const { root: clusterRoot } = protobuf.parse(text, { keepCase: true });
export const serviceName = 'cluster.services.api.ClusterService';
const service = clusterRoot.lookupService(serviceName);
clusterRoot.resolveAll();

/** Each message starts with a compression flag and its length. */
export const prefixBytes = 5;

/**
 * Decodes the request of a unary call.
 * @throws INVALID_ARGUMENT if it is malformed, or METHOD_NOT_ALLOWED if it is compressed.
 */
export function decodeRequest(rpc: string, body: Buffer): object {
  if (body[0] === 1) {
    throw new MusterError('METHOD_NOT_ALLOWED', 'compressed gRPC messages are not supported');
  }
  if (body.length < prefixBytes || body.readUInt32BE(1) !== body.length - prefixBytes) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      'the request body must contain exactly one gRPC message',
    );
  }
  const type = typeOf(rpc, 'resolvedRequestType');
  try {
    return type.toObject(type.decode(body.subarray(prefixBytes)), { longs: Number });
  } catch (cause) {
    const { message } = toMusterError(cause);
    throw new MusterError('INVALID_ARGUMENT', 'cannot decode the gRPC request message', {
      details: `${message}: see cluster.proto`,
      cause,
    });
  }
}

/**
 * Encodes the response of a unary call. `response` must match the method's type in `cluster.proto`.
 */
export function encodeGrpcResponse(rpc: string, response: object): Buffer {
  return framed(typeOf(rpc, 'resolvedResponseType'), response);
}

/** Encodes a message with its prefix. */
export function framed(type: protobuf.Type, value: object): Buffer {
  const message = type.encode(type.fromObject(value)).finish();
  const prefix = Buffer.alloc(prefixBytes);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

function typeOf(rpc: string, side: 'resolvedRequestType' | 'resolvedResponseType'): protobuf.Type {
  const type = service.methods[rpc]?.[side];
  if (!type) throw new Error(`cluster.proto has no method ${rpc}`);
  return type;
}
