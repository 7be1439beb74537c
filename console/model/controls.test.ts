/** Checks that the console has a control for each changing endpoint, or a recorded reason for having none. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { apiResources } from '../../src/client/api.ts';

/** By reason, the endpoints that the console does not call. */
const withoutControl: Readonly<Record<string, readonly string[]>> = {
  'only a user on the machine itself may call it': [
    'POST /node/backup',
    'POST /node/leave',
    'POST /node/lending',
    'POST /node/promote',
    'POST /node/restart',
    'POST /node/shutdown',
  ],
  'it serves Slurm’s commands, whose jobs have the controls of tasks': [
    'POST /slurm/home',
    'POST /slurm/jobs',
    'POST /slurm/jobs/:id/cancel',
    'POST /slurm/jobs/:id/hold',
    'POST /slurm/jobs/:id/requeue',
    'POST /slurm/jobs/:id/signal',
  ],
  'it is a step of a client library': [
    'DELETE /login',
    'POST /arrays/:id/items',
    'POST /arrays/room',
    'POST /memory/access',
    'POST /packages/plan',
    'POST /packages/versions',
    'POST /services/pull',
    'POST /tasks/plan',
  ],
  'another control has the same effect': ['POST /applications/:id/backup-settings'],
  'the rolling upgrade of the client library calls it': ['POST /nodes/:id/upgrade'],
  'it replaces the keys that the browser or the backups rely on, so it is left to the terminal': [
    'DELETE /ca/previous',
    'POST /ca',
    'POST /recovery-key/rotate',
  ],
  'no page shows what it changes': ['POST /files/prune', 'POST /packages/upgrade'],
};

const root = join(import.meta.dirname, '..');
const source = readdirSync(root, { recursive: true, encoding: 'utf8' })
  .filter((path) => /(?<!\.test)\.tsx?$/.test(path))
  .map((path) => readFileSync(join(root, path), 'utf8'))
  .join('\n');

/** A view can choose the last segment of a route, as in `POST /schedules/:id/${action}`. */
function isCalled(route: string): boolean {
  const [, start, verb] = /^(.*\/)(start|stop|restart|pause|resume|run)$/.exec(route) ?? [];
  return source.includes(`'${route}'`) || (verb !== undefined && source.includes(`\`${start}$`));
}

test('each changing endpoint has a control, or a reason for having none', () => {
  const routes = Object.values(apiResources)
    .flatMap((endpoints): { readonly route: string }[] => Object.values(endpoints))
    .map(({ route }) => route)
    .filter((route) => !route.startsWith('GET '));
  assert.deepEqual(
    routes.filter((route) => !isCalled(route)).toSorted(),
    Object.values(withoutControl).flat().toSorted(),
  );
});
