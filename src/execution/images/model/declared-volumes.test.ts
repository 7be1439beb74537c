/** Tests which `VOLUME` paths of an image need storage. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { toMusterError } from '../../../lib/errors.ts';
import { checkDeclaredVolumes, refusedVolumePaths } from './declared-volumes.ts';

function refused(...args: Parameters<typeof checkDeclaredVolumes>) {
  try {
    checkDeclaredVolumes(...args);
    return [];
  } catch (error) {
    return refusedVolumePaths({ volume_paths: toMusterError(error).reason?.paths });
  }
}
const service = { keepsImageVolumes: true };

test('the refusal of a service lists each path once, however it is spelt', () => {
  assert.deepEqual(refused(service, ['/data/', 'data', '/my (100%) files']), [
    '/data',
    '/my (100%) files',
  ]);
});

test('batch tasks, volatile directories and mounted paths need no volume', () => {
  assert.deepEqual(refused({}, ['/data']), []);
  assert.deepEqual(refused(service, ['/', '/tmp', '/var/run/db', '/sys/fs/cgroup']), []);
  const mounts = {
    volumes: { '/a': 'a' },
    mounts: { '/b': '/srv' },
    container: { tmpfs: { '/c': {} } },
  };
  assert.deepEqual(refused({ ...service, ...mounts }, ['/a', '/b', '/c', '/ab']), ['/ab']);
});

test('only an engine needs a volume for a path inside another mount', () => {
  const launch = { ...service, volumes: { '/db': 'db' } };
  assert.deepEqual(refused(launch, ['/db/data']), []);
  assert.deepEqual(refused(launch, ['/db/data'], true), ['/db/data']);
});
