/** Tests the snapshot that precedes an update of images. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { backUpBeforeServiceUpdate } from './projects.ts';

test('a pull backs up a project once, before the first service that changes', async () => {
  const responses: Record<string, unknown> = {
    'GET /services/:id': { project: 'shop' },
    'GET /volume-backups': [{ name: 'shop', kind: 'project', snapshot: '4f1c09ab' }],
    'POST /volumes/:id/backup': { state: 'succeeded', error: null },
  };
  // The responses have only the fields that are read.
  const client = { request: async (route: string) => responses[route] } as never;
  const saved = new Set<string>();
  const pull = (id: string, action: 'keep' | 'update') =>
    backUpBeforeServiceUpdate(client, id, { action }, saved);
  assert.equal(await pull('shop-cache', 'keep'), null);
  assert.equal(await pull('shop-db', 'update'), 'muster restore shop --snapshot 4f1c09ab');
  assert.equal(await pull('shop-web', 'update'), null);
});
