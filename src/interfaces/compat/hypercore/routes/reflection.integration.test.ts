/** Tests of gRPC server reflection with hostile requests. */
import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import protobuf from 'protobufjs';
import { clusterRoot, framed, prefixBytes, serviceName } from './grpc.ts';
import text from './reflection.proto' with { type: 'text' };
import { reflect } from './reflection.ts';

const { root } = protobuf.parse(text, { keepCase: true });
const requestFor = (symbol: string) =>
  framed(root.lookupType('Request'), { file_containing_symbol: symbol });
const responsesTo = (body: Buffer) => Array.fromAsync(reflect(Readable.from([body])));

async function isFound(symbol: string): Promise<boolean> {
  const [response = Buffer.alloc(0)] = await responsesTo(requestFor(symbol));
  const type = root.lookupType('Response');
  return 'file_descriptor_response' in type.toObject(type.decode(response.subarray(prefixBytes)));
}

test('services, methods, messages and fields are found by their full names', async () => {
  const message = 'cluster.services.api.VmSpawnRequest';
  for (const symbol of [serviceName, `${serviceName}.Spawn`, message, `${message}.cores`])
    assert.equal(await isFound(symbol), true, symbol);
});

test('an unknown symbol is not found, and never reaches the cache of protobufjs', async (t) => {
  const lookup = t.mock.method(clusterRoot, 'lookup');
  for (const symbol of ['unknown', 'constructor', '.'.repeat(60_000)])
    assert.equal(await isFound(symbol), false);
  assert.equal(lookup.mock.callCount(), 0);
});

test('a stream that ends in the middle of a message is rejected', async () => {
  await assert.rejects(responsesTo(requestFor(serviceName).subarray(0, -1)), /not valid/);
});
