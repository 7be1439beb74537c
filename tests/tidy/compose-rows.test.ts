/** Checks that the differential suite covers every Compose key that the reference lists as supported. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { serviceKeys } from '../../src/apps/compose/model/translate/service-keys.ts';
import {
  combinations,
  keysWithoutRow,
  lifeKeys,
  privilegedServices,
  services,
} from '../e2e/support/compose-rows.ts';

test('every supported Compose key is compared with Docker', () => {
  const rows = Object.values({ ...services, ...privilegedServices, ...combinations });
  const covered = new Set([
    'image',
    'command',
    ...[lifeKeys, keysWithoutRow, ...rows.map(({ keys }) => keys)].flatMap(Object.keys),
  ]);
  const missing = Object.entries(serviceKeys).flatMap(([key, { support }]) =>
    (support === 'yes' || support === 'privileged') && !covered.has(key) ? key : [],
  );
  assert.deepEqual(missing, [], 'add a row to tests/e2e/support/compose-rows.ts');
});
