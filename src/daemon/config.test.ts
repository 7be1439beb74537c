/** Tests the daemon's arguments and settings. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadConfig } from '../platform/config/model/config.ts';
import { readArguments } from './config.ts';

test('the removed agent RPC port does not stop an upgraded daemon', () => {
  const { flags } = readArguments(['--agent-rpc', '7373', '--name', 'nas']);
  assert.ok(!('--agent-rpc' in flags), 'the next restart must not pass the flag on');
  const file = { path: 'muster.toml', text: '[ports]\nagent_rpc = 7373\n' };
  assert.equal(loadConfig({ flags, env: {}, file }).name.text, 'nas');
});
