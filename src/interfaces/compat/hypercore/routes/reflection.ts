/** Implements gRPC server reflection, with which tools such as grpcurl discover the API. */
import protobuf from 'protobufjs';
import descriptor, { type IDescriptorProto } from 'protobufjs/ext/descriptor.js';
import { errorMeanings, MusterError } from '../../../../lib/errors.ts';
import { clusterRoot, framed, prefixBytes, serviceName } from './grpc.ts';
import text from './reflection.proto' with { type: 'text' };

/** Limit on all requests of one stream. A client needs only a few short ones. */
const streamBytesMax = 64 << 10;
const fileName = 'cluster.proto';

const { root } = protobuf.parse(text, { keepCase: true });
const requestType = root.lookupType('Request');
const responseType = root.lookupType('Response');
const [file] = clusterRoot.toDescriptor('proto3').file;
file?.messageType?.forEach(renameMapEntries);
const fileDescriptor = descriptor.FileDescriptorProto.encode({ ...file, name: fileName }).finish();

/**
 * The full names that `cluster.proto` defines. `Root.lookup` must not receive a client's text: it caches
 * every name that it fails to find, and takes quadratic time for a name with many dots.
 */
const symbols = new Set<unknown>(namesIn(clusterRoot));

function namesIn(parent: protobuf.ReflectionObject): readonly string[] {
  const children = [
    ...(parent instanceof protobuf.Namespace ? parent.nestedArray : []),
    ...(parent instanceof protobuf.Type ? parent.fieldsArray : []),
    ...(parent instanceof protobuf.Service ? parent.methodsArray : []),
  ];
  return children.flatMap((child) => [child.fullName.slice(1), ...namesIn(child)]);
}

/** protobufjs names the entry type of a map `ports` "Ports", but other libraries require "PortsEntry". */
function renameMapEntries({ field: fields = [], nestedType = [] }: IDescriptorProto): void {
  for (const entry of nestedType.filter(({ options }) => options?.mapEntry)) {
    const name = `${entry.name}Entry`;
    for (const field of fields) if (field.typeName === entry.name) field.typeName = name;
    entry.name = name;
  }
}

/** Yields one response for each request in the stream. Throws INVALID_ARGUMENT. */
export async function* reflect(body: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let pending = Buffer.alloc(0);
  let receivedBytes = 0;
  for await (const chunk of body) {
    receivedBytes += chunk.length;
    if (receivedBytes > streamBytesMax) throw invalidStream(`it exceeds ${streamBytesMax} bytes`);
    pending = Buffer.concat([pending, chunk]);
    while (pending.length >= prefixBytes) {
      const end = prefixBytes + pending.readUInt32BE(1);
      if (pending[0] !== 0) throw invalidStream('compressed messages are not supported');
      if (pending.length < end) break;
      const request = pending.subarray(prefixBytes, end);
      pending = pending.subarray(end);
      yield framed(responseType, { original_request: request, ...resultFor(request) });
    }
  }
  if (pending.length > 0) throw invalidStream('it ends in the middle of a message');
}

function resultFor(request: Buffer): object {
  const query = decode(request);
  if ('list_services' in query)
    return { list_services_response: { service: [{ name: serviceName }] } };
  if (symbols.has(query['file_containing_symbol']) || query['file_by_filename'] === fileName)
    return { file_descriptor_response: { file_descriptor_proto: [fileDescriptor] } };
  const { grpcStatus } = errorMeanings.NOT_FOUND;
  return { error_response: { error_code: grpcStatus, error_message: 'no such symbol or file' } };
}

function decode(request: Buffer): Readonly<Record<string, unknown>> {
  try {
    return requestType.toObject(requestType.decode(request));
  } catch {
    throw invalidStream('a message is malformed');
  }
}

function invalidStream(details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'the reflection stream is not valid', { details });
}
