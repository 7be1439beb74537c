/** Tests that changes to a service keep it with its data. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { admitted } from '../../../domain/testing.ts';
import { addImageVolumes, inheritImageVolumes } from './image-volumes.ts';
import type { ServiceRecord } from './service.ts';
import { checkDataNotSplit, checkStorageKept } from './storage-changes.ts';

const specOf = (fields: Partial<TaskSpec>): TaskSpec => ({
  command: [],
  image: 'db',
  lifetime: 'service',
  ...fields,
});
const serviceOf = (fields: Partial<TaskSpec>, replicas = 1): ServiceRecord => ({
  id: '0',
  name: 'db',
  owner: 'local',
  ownerId: 'local/0',
  createdAt: 0,
  spec: admitted(specOf(fields)),
  generation: 1,
  lastGeneration: 1,
  replicas,
  isStopped: false,
  isProven: true,
  earlier: [],
  failure: null,
});
const target = '/data';
const volume = { volumes: [{ name: 'a', target }] };
const readOnly = { volumes: [{ name: 'a', target, read_only: true }] };
const share = { mounts: [{ source: '/srv/a', target, writable: true }] };
const change = (from: Partial<TaskSpec>, to: Partial<TaskSpec>, hasData = true) =>
  checkStorageKept(serviceOf(from), specOf(to), () => hasData);

test('written storage cannot be replaced by any other kind, or dropped', () => {
  const written = [
    volume,
    share,
    { volumes: { b: target } },
    { volumes: [{ name: 'a', target, subpath: 'x' }] },
    { mounts: [{ source: '/srv/b', target, writable: true }] },
  ];
  for (const from of written) {
    for (const to of [...written, {}, { container: { tmpfs: { [target]: {} } } }]) {
      if (from === to) change(from, to);
      else assert.throws(() => change(from, to), /separate db from its data/);
    }
  }
  assert.throws(() => change(share, { ...share, requirements: { node: 'nas' } }), /separate/);
});

test('changes that leave no data behind are allowed', () => {
  change({}, volume);
  change(volume, readOnly);
  change(readOnly, {});
  change(volume, { volumes: { a: '/elsewhere' } });
  change(volume, share, false);
});

test('replicas get separate volumes only on request', () => {
  const two = serviceOf(volume, 2);
  for (const stored of [undefined, serviceOf(volume), serviceOf({}, 2), serviceOf(readOnly, 2)]) {
    assert.throws(() => checkDataNotSplit(two, stored), /would split the data/);
    checkDataNotSplit({ ...two, hasPerReplicaVolumes: true }, stored);
  }
  for (const fields of [readOnly, share]) checkDataNotSplit(serviceOf(fields, 2), undefined);
});

test('a service that already has separate volumes can be updated and scaled down', () => {
  for (const count of [2, 3]) checkDataNotSplit(serviceOf(volume, count), serviceOf(volume, 3));
});

test('a new spec inherits the image volumes, unless it has a mount in their place', () => {
  const service = addImageVolumes(serviceOf({}), [target], () => 'f00');
  const expected = specOf({ volumes: [{ name: 'db-data_f00', target }] });
  assert.deepEqual(service?.spec, expected);
  for (const spec of [specOf({}), expected])
    assert.deepEqual(inheritImageVolumes(spec, service), expected);
  assert.deepEqual(inheritImageVolumes({ ...expected, ...share }, service), specOf(share));
});

test('no image volume is added at a reserved path, on each node, or for an untrusted node', () => {
  const add = (service: ServiceRecord, path = target) =>
    addImageVolumes(service, [path], () => '0');
  assert.equal(add(serviceOf({}), '/etc'), undefined);
  assert.equal(add({ ...serviceOf({}), isEach: true }), undefined);
  assert.equal(add(serviceOf({ allow_untrusted: true })), undefined);
});
