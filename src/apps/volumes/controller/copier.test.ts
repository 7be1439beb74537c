/** Tests which nodes may take part in a replication. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { copiesFeature, freezerFeature } from '../../../execution/volumes/model/jobs.ts';
import { Copier } from './copier.ts';

test('a node without cgroups takes copies, but refuses automatic failover', () => {
  const node = { name: 'nas', online: true, features: new Set([copiesFeature]) };
  // `assertAble` uses no other dependency.
  const copier = new Copier({ nodeDirectory: { live: () => node } } as never);
  copier.assertAble('id', 'manual');
  assert.throws(() => copier.assertAble('id', 'auto'), /needs cgroups on the node nas/);
  node.features.add(freezerFeature);
  copier.assertAble('id', 'auto');
});
