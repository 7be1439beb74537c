/** Handlers for the `grant`, `accept` and `list-grants` commands of services, volumes and secrets. */

import type { GrantChangeView, GrantView } from '../../apps/services/grants/api.ts';
import type { GrantKind } from '../../cluster/accounts/model/grants.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { canPrompt, promptLine } from '../prompt.ts';
import { type Fields, viewOf } from '../render/column.ts';

type Arguments = readonly string[];

const fields: Fields<GrantView> = {
  kind: [],
  name: {},
  owner: {},
  grantee: {},
  access: {},
  state: {},
  granted_by: { title: 'granted by', isDroppable: true },
  granted_at: { title: 'granted', isDroppable: true },
};
const grantView = viewOf<GrantView>('grantee', fields);
const changeView = viewOf<GrantChangeView>('grantee', {
  ...fields,
  root_directories: [],
  warnings: [],
  stopped: { value: (it) => it.stopped.join(', ') || null },
});

interface GrantFlags {
  readonly write?: boolean;
  readonly revoke?: boolean;
  readonly chown?: string;
}

/** Prints why the grantee cannot write yet, and offers to change the owner of root's directories. */
async function reportWriteObstacles(
  cli: Cli,
  { kind, name, grantee, warnings = [], root_directories: directories }: GrantChangeView,
): Promise<void> {
  for (const warning of warnings) await cli.note(`warning: ${printable(warning)}`);
  if (directories === undefined) return;
  await cli.note(
    `warning: ${grantee} cannot write to ${printable(directories.join(', '))} yet, because grantees act as the owner of a share, but never as root`,
  );
  const question = 'Give the directory, but not its files, to which Unix account? [none] ';
  const chown = canPrompt(cli) ? await promptLine(question) : '';
  if (chown === '') {
    const command = shellWords(['muster', 'shares', 'grant', name, grantee]);
    return await cli.note(`to change the owner, run: ${command} --write --chown ACCOUNT`);
  }
  await reportWriteObstacles(
    cli,
    await cli.request('POST /grants', { kind, name, grantee, access: 'write', chown }),
  );
}

export function grantActions(kind: GrantKind) {
  return {
    grant: async (
      cli: Cli,
      [name = '', grantee = '']: Arguments,
      { write, revoke, chown }: GrantFlags,
    ): Promise<void> => {
      if (write && revoke) {
        throw new MusterError('INVALID_ARGUMENT', '--write and --revoke cannot be combined', {
          suggestion: 'to remove only write access, grant again without --write',
        });
      }
      const grant = { kind, name, grantee };
      const change = await (revoke
        ? cli.request('POST /grants/revoke', grant)
        : cli.request('POST /grants', {
            ...grant,
            access: write ? 'write' : 'read',
            ...(chown && { chown }),
          }));
      const effect = revoke
        ? `revoked the access of ${grantee}`
        : `granted ${grantee} ${change.access} access`;
      const stopped = change.stopped.length > 0 ? `, and stopped ${change.stopped.join(', ')}` : '';
      await cli.showChange(changeView, change, `${effect} to the ${kind} ${name}${stopped}`);
      await reportWriteObstacles(cli, change);
      if (change.state === 'pending')
        await cli.note(`${grantee} must now run: muster ${kind}s accept ${name}`);
      if (revoke && kind === 'secret')
        await cli.note(
          `${grantee} may have read the value; to replace it, run: muster secrets set ${name}`,
        );
    },
    accept: async (cli: Cli, [name = '']: Arguments): Promise<void> => {
      await cli.showChange(
        changeView,
        await cli.request('POST /grants/accept', { kind, name }),
        `accepted the grant for the ${kind} ${name}`,
      );
    },
    list: async (cli: Cli, [name]: Arguments): Promise<void> => {
      const empty = `no grants; create one with: muster ${kind}s grant NAME user:USER`;
      await cli.showList(grantView, await cli.request('GET /grants', { kind, name }), empty);
    },
  };
}
