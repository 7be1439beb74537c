/** Tests of when an export is revoked. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { localNode } from '../model.ts';
import { idleMsMax, noNode, reviewExport, type ShareExport } from './model.ts';

const shares = { writable_directories: ['/lab'], served_directories: { '/lab': {} } };
const none = { settled: [], abandoned: [] };
const writers: ShareExport = {
  id: 'id',
  nodeId: 'rig',
  directory: '/lab',
  isWritable: true,
  actsAsOwner: true,
  uses: ['a/1', 'b/1'].map((attempt) => ({ attempt, account: 'user:anna/1', path: '/lab' })),
  usedAt: 0,
};
const readers = { ...writers, isWritable: false };

test('one abandoned attempt revokes a writable export, but only the last revokes a read-only one', () => {
  const one = { ...none, abandoned: ['a/1'] };
  assert.equal(reviewExport(writers, one, shares, 0), null);
  assert.equal(reviewExport(readers, one, shares, 0)?.uses.length, 1);
  assert.equal(reviewExport(readers, { ...one, settled: ['b/1'] }, shares, 0), null);
});

test('an export outlasts its last attempt by the idle time', () => {
  const endMs = 10 * idleMsMax;
  assert.equal(reviewExport(writers, none, shares, endMs), writers);
  const idle = reviewExport(writers, { ...none, settled: ['a/1', 'b/1'] }, shares, endMs);
  assert.ok(idle);
  assert.equal(reviewExport(idle, none, shares, endMs + idleMsMax - 1), idle);
  assert.equal(reviewExport(idle, none, shares, endMs + idleMsMax), null);
});

test('a server without clients runs until its share is removed', () => {
  const kept = { ...writers, nodeId: noNode, uses: [] };
  assert.equal(reviewExport(kept, none, shares, 10 * idleMsMax), kept);
  assert.equal(reviewExport(kept, none, {}, 0), null);
});

test('removing or restricting a share revokes the exports of other nodes', () => {
  const restricted = { ...shares, served_directories: { '/lab': { users: ['user:ann'] } } };
  for (const changed of [{}, { ...shares, writable_directories: [] }, restricted]) {
    assert.equal(reviewExport(readers, none, changed, 0), null);
    assert.ok(reviewExport({ ...writers, nodeId: localNode }, none, changed, 0));
  }
});
