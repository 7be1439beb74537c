/** Handlers for the `grant`, `accept` and `list-grants` commands of services, volumes and secrets. */

import type { GrantChangeView, GrantView } from '../../apps/services/grants/api.ts';
import type { GrantKind } from '../../cluster/accounts/model/grants.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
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
  stopped: { value: (it) => it.stopped.join(', ') || null },
});

export function grantActions(kind: GrantKind) {
  return {
    grant: async (
      cli: Cli,
      [name = '', grantee = '']: Arguments,
      { write, revoke }: { readonly write?: boolean; readonly revoke?: boolean },
    ): Promise<void> => {
      if (write && revoke) {
        throw new MusterError('INVALID_ARGUMENT', '--write and --revoke cannot be combined', {
          suggestion: 'to remove only write access, grant again without --write',
        });
      }
      const grant = { kind, name, grantee };
      const change = await (revoke
        ? cli.request('POST /grants/revoke', grant)
        : cli.request('POST /grants', { ...grant, access: write ? 'write' : 'read' }));
      await cli.showOne(changeView, change);
      if (change.state === 'pending')
        await cli.note(`${grantee} must now run: muster ${kind}s accept ${name}`);
      if (revoke && kind === 'secret')
        await cli.note(
          `${grantee} may have read the value; to replace it, run: muster secrets set ${name}`,
        );
    },
    accept: async (cli: Cli, [name = '']: Arguments): Promise<void> => {
      await cli.showOne(changeView, await cli.request('POST /grants/accept', { kind, name }));
    },
    list: async (cli: Cli, [name]: Arguments): Promise<void> => {
      const empty = `no grants; create one with: muster ${kind}s grant NAME user:USER`;
      await cli.showList(grantView, await cli.request('GET /grants', { kind, name }), empty);
    },
  };
}
