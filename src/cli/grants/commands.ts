/** Command definitions for the grants on services, volumes, secrets, shares, tasks and schedules. */

import { accessText, type GrantKind } from '../../cluster/accounts/model/grants.ts';
import { leaf, type MusterCommand, type Run } from '../command.ts';

const exampleNames = {
  service: 'db',
  volume: 'data',
  secret: 'HF_TOKEN',
  share: '/srv/photos',
  task: 'train',
  schedule: 'thumbs',
} as const;

/** Adds `grant`, `accept` and `list-grants` to the command group of one kind of resource. */
export function defineGrants(parent: MusterCommand, kind: GrantKind, run: Run): void {
  const actions = async () => (await import('./actions.ts')).grantActions(kind);
  const name = exampleNames[kind];
  const { read, write } = accessText[kind];

  const isWork = kind === 'task' || kind === 'schedule';

  const grant = leaf(
    parent,
    'grant <name> <grantee>',
    `give another user or API key access to a ${kind === 'task' ? 'task or job array' : kind}`,
    [
      [`muster ${kind}s grant ${name} user:anna`, `anna may ${read}`],
      [
        `muster ${kind}s grant ${name} key:ci --revoke`,
        isWork ? 'the key may no longer read it' : 'also stops the work that relies on the grant',
      ],
    ],
  );
  if (write !== undefined) grant.option('--write', `allow the grantee to ${write}`);
  if (kind === 'share')
    grant.option(
      '--chown <account>',
      'with --write, give a directory of root to this Unix USER[:GROUP]',
    );
  grant
    .option('--revoke', 'revoke all access')
    .remoteAction(run(async () => (await actions()).grant));

  if (!isWork)
    leaf(parent, 'accept <name>', `accept a grant on another user’s ${kind}`, [
      [`muster ${kind}s accept ${name}`, 'not needed for a grant from an admin'],
    ]).remoteAction(run(async () => (await actions()).accept));

  leaf(parent, 'list-grants [name]', `list the grants on ${kind}s`, [
    [
      `muster ${kind}s list-grants ${name}`,
      isWork ? `who may read the ${kind}` : 'includes grants that are not accepted yet',
    ],
  ]).remoteAction(run(async () => (await actions()).list));
}
