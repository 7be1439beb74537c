/** Tests the Hypercore-compatible gRPC and HTTP APIs with a standard gRPC client. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import {
  credentials,
  type GrpcObject,
  Metadata,
  makeClientConstructor,
  type ServiceError,
  status,
} from '@grpc/grpc-js';
import protobuf from 'protobufjs';
import { startMuster } from '../../browser/muster-home.ts';
import { makeImage, needsBusybox } from '../../support/images.ts';
import { startRegistry } from '../../support/test-registry.ts';

const { root } = protobuf.parse(
  `syntax = "proto3";
  message VmSpawnRequest {
    uint32 cores = 1; uint32 memory = 2; string image_ref = 3; map<uint32, uint32> ports = 4;
    bool dry_run = 5; repeated string env = 6;
  }
  message VmSpawnResponse { string id = 1; string url = 2; }
  message Id { string id = 1; }
  message VmLogsResponse { string logs = 1; }
  message Node { string id = 1; string ip = 2; }
  message WorkloadState { string id = 1; VmSpawnRequest source_request = 2; }
  message NodeStateResponse { Node node = 1; repeated WorkloadState workloads = 2; PolicyContext policy = 4; }
  message PolicyContext { string policy_id = 1; repeated string tags = 2; string enforcement_level = 3; }
  message NodesStateResponse { repeated NodeStateResponse states = 1; }`,
  { keepCase: true },
);
const rpcs = {
  Spawn: ['VmSpawnRequest', 'VmSpawnResponse'],
  Stop: ['Id', 'Node'],
  List: ['Id', 'NodesStateResponse'],
  Logs: ['Id', 'VmLogsResponse'],
} as const;
type Rpc = keyof typeof rpcs;

const ClusterService = makeClientConstructor(
  Object.fromEntries(
    Object.entries(rpcs).map(([name, types]) => {
      const [requestType, responseType] = types.map((type) => root.lookupType(type));
      const codec = (type: protobuf.Type | undefined) => ({
        serialize: (value: object) => Buffer.from(type?.encode(value).finish() ?? []),
        deserialize: (bytes: Buffer) => type?.toObject(type.decode(bytes), { arrays: true }) ?? {},
      });
      const requestCodec = codec(requestType);
      const responseCodec = codec(responseType);
      const definition = {
        path: `/cluster.services.api.ClusterService/${name}`,
        requestStream: false,
        responseStream: false,
        requestSerialize: requestCodec.serialize,
        requestDeserialize: requestCodec.deserialize,
        responseSerialize: responseCodec.serialize,
        responseDeserialize: responseCodec.deserialize,
      };
      return [name, definition];
    }),
  ),
  'ClusterService',
);

test('a Hypercore client spawns a workload, reaches it, reads its logs and stops it', async (t) => {
  if (!needsBusybox(t)) return;
  const address = '127.0.27.21';
  const home = await startMuster(address);
  t.after(() => home.stop());
  const server = 'echo "hello $WORD"; exec httpd -f -p 127.0.0.1:8080 -h /www';
  const image = await startRegistry(
    t,
    await makeImage(t, {
      isOci: true,
      files: { 'www/index.html': 'from the workload' },
      config: { Cmd: ['sh', '-c', server] },
    }),
  );
  const ca = Buffer.from(await home.muster('ca', 'show', '--pem'));
  const createdKey = await home.muster(
    ...['keys', 'create', '--name', 'old', '--role', 'submitter', '--format', 'json'],
  );
  const { key } = JSON.parse(createdKey) as { readonly key: string };

  const client = new ClusterService(`${address}:7443`, credentials.createSsl(ca), {
    'grpc.ssl_target_name_override': 'localhost',
  });
  t.after(() => client.close());
  const call = <Result>(rpc: Rpc, input: object, withKey = true): Promise<Result> =>
    new Promise((resolve, reject) => {
      const metadata = new Metadata();
      if (withKey) metadata.set('authorization', `Bearer ${key}`);
      // The generated client has a method for each RPC.
      const method = client[rpc] as (...args: unknown[]) => GrpcObject;
      method.call(client, input, metadata, (error: ServiceError | null, response: Result) =>
        error ? reject(error) : resolve(response),
      );
    });

  const spawnRequest = {
    image_ref: image.name,
    ports: { 443: 8080 },
    env: ['WORD=you'],
    memory: 64,
  };
  await assert.rejects(call('Spawn', spawnRequest, false), { code: status.UNAUTHENTICATED });
  await assert.rejects(call('Spawn', { image_ref: 'a b' }), { code: status.INVALID_ARGUMENT });
  await assert.rejects(call('Logs', { id: '../../etc/passwd' }), { code: status.NOT_FOUND });
  const tooMuch = { ...spawnRequest, cores: 4000, dry_run: true };
  await assert.rejects(call('Spawn', tooMuch), { code: status.FAILED_PRECONDITION });
  await call('Spawn', { ...spawnRequest, dry_run: true });
  assert.equal(await home.muster('services', 'list', '--format', 'json'), '[]\n');

  const example = '../../../examples/policies/registry-allow-list.toml';
  await home.muster('policy', 'apply', join(import.meta.dirname, example), '--name', 'images');
  await assert.rejects(call('Spawn', spawnRequest), { code: status.PERMISSION_DENIED });
  const listed = await call<{ states: { policy: object }[] }>('List', {});
  assert.deepEqual(listed.states[0]?.policy, {
    policy_id: 'images',
    tags: ['images/allowed-registries', 'images/image-required'],
    enforcement_level: 'ENFORCE',
  });
  await home.muster('policy', 'remove');

  const { id, url } = await call<{ id: string; url: string }>('Spawn', spawnRequest);
  assert.match(id, /^image-[0-9a-f]{6}$/);
  const { hostname, port } = new URL(`https://${url}`);
  const page = request({
    host: address,
    port: port || 443,
    ca,
    servername: hostname,
    headers: { host: url },
  });
  page.end();
  const [response] = await once(page, 'response');
  assert.equal(await text(response), 'from the workload');

  assert.deepEqual(await call('Logs', { id }), { logs: 'hello you\n' });
  const [task] = JSON.parse(await home.muster('services', 'show', id, '--format', 'json')).tasks;
  const shown = await home.muster('tasks', 'show', task.id, '--format', 'json');
  assert.equal(JSON.parse(shown).spec.image, `${image.name.slice(0, -2)}@${image.digest}`);
  interface States {
    states: { node: { id: string; ip: string }; workloads: { id: string }[] }[];
  }
  const { states } = await call<States>('List', {});
  const [first] = states;
  assert.equal(first?.node.ip, address);
  const source = { image_ref: image.name, memory: 64, env: ['WORD'] };
  assert.partialDeepStrictEqual(first?.workloads, [{ id, source_request: source }]);

  const http = async (path: string, withKey = true) => {
    const headers = withKey ? { authorization: `Bearer ${key}` } : {};
    const httpRequest = request(`https://${address}:7443${path}`, { ca, headers });
    httpRequest.end();
    const [reply] = await once(httpRequest, 'response');
    return [reply.statusCode, JSON.parse(await text(reply))] as const;
  };
  assert.deepEqual(await http(`/logs?id=${id}`), [200, { response: 'hello you\n' }]);
  const [missing, { error }] = await http('/logs?id=../../etc/passwd');
  assert.equal(missing, 404);
  assert.match(error, /there is no such service/);
  assert.equal((await http(`/stop?id=${id}`, false))[0], 401);

  assert.deepEqual(await call('Stop', { id }), first?.node);
  await assert.rejects(call('Stop', { id }), { code: status.NOT_FOUND });
});
