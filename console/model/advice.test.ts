/** Tests the rewording of the controller's messages. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { advice } from './advice.ts';

test('flags become fields, and commands become pages', () => {
  const cases = {
    'web is down; see: muster why web': 'web is down; see its details and logs',
    'choose one with --service': 'choose one with “Service for the command”',
    'add --stop to stop them; or add --live ./photos to read it':
      'use “Stop the services meanwhile” to stop them; or use “Copy live” (./photos) to read it',
    'switch it off and repeat the command with: --on nas': 'switch it off and use “Node” (nas)',
    'choose another place with --on or --node-directory':
      'choose another place with “Node” or “Directory on the node”',
    'first run: muster backup shop --off --to nas': 'first use “Turn off” on the Backups page',
    'run `muster secrets set A`, and keep a copy': 'use the Secrets page, and keep a copy',
    'see muster volumes list for data that was set aside':
      'see the Volumes page for data that was set aside',
    'see: muster nodes list; or wait for one: --queue-if-unsatisfiable': 'see the Nodes page',
    'use an image, or pass --isolation container':
      'use an image, or clear “Run in a sandbox, never in Docker or Podman”',
    '--copy keeps the volume': '“Keep relative bind mounts in volumes” keeps the volume',
    'run `muster deploy` or `muster apply` with --allow adopt':
      'deploy a Compose file with “Take over existing services, volumes and secrets”',
    'pass --per-replica-volumes to muster deploy, services scale or services update':
      'use a Compose file that sets x-muster.per_replica_volumes: true',
  };
  for (const [message, shown] of Object.entries(cases)) assert.equal(advice(message), shown);
});

test('a command that the console cannot replace stays intact', () => {
  for (const text of ['run sudo muster setup on it', 'run: muster doctor --node nas', 'a--to b'])
    assert.equal(advice(text), text);
});

test('the flags of a workload can be kept', () => {
  assert.equal(
    advice('bad --port; see muster volumes', { keepsFlags: true }),
    'bad --port; see the Volumes page',
  );
});

test('invisible characters are escaped', () => {
  assert.equal(advice('a\u202eb'), 'a\\u202eb');
});
