/** The Shares page, which lists the shared directories of all nodes. */

import type { ShareView } from '../../src/client/client.ts';
import { isAdmin } from '../api/identity.ts';
import { useEndpoint } from '../api/live.ts';
import { DialogButton } from '../components/dialog.tsx';
import { Empty, LoadingOrError } from '../components/feedback.tsx';
import { type PlainColumn, PlainTable } from '../components/plain-table.tsx';
import { sanitise } from '../model/format.ts';
import { StopSharingButton } from './nodes/node-lending.tsx';
import { ChangeShareButton, ShareDialog } from './nodes/share-dialogs.tsx';
import { GrantsButton } from './services/grants.tsx';

function accessText(share: ShareView): string {
  if (!share.is_writable) return 'read';
  return share.has_single_writer ? 'single writer' : 'write';
}

function servedText(share: ShareView): string {
  const why = share.obstacle === undefined ? '' : `, because ${sanitise(share.obstacle)}`;
  if (!share.is_served) return `no${why}`;
  const access = (share.is_remote_writable ? 'write' : 'read') + why;
  return share.users === null ? access : `${access}, only for ${sanitise(share.users.join(', '))}`;
}

const columns: readonly PlainColumn<ShareView>[] = [
  { title: 'Directory', isLong: true, cell: ({ path }) => sanitise(path) },
  { title: 'Node', cell: ({ node, node_id: id }) => <a href={`/nodes/${id}`}>{sanitise(node)}</a> },
  { title: 'Name', isLong: true, cell: ({ name }) => sanitise(name ?? '–') },
  { title: 'Access', cell: accessText },
  { title: 'Served', isLong: true, cell: servedText },
  { title: 'Used by', isLong: true, cell: (it) => sanitise(it.used_by.join(', ') || '–') },
];

export function Shares() {
  const { data, error, refresh } = useEndpoint('GET /shares');
  const shares = data.value;
  if (shares === null) return <LoadingOrError error={error.value} />;
  return (
    <main>
      <div class="title">
        <h1>Shares</h1>
        {isAdmin() && (
          <DialogButton label="Share directory…" class="primary" onClosed={refresh}>
            {(onClose) => <ShareDialog onClose={onClose} />}
          </DialogButton>
        )}
      </div>
      <PlainTable
        label="Shares"
        rows={shares}
        keyOf={({ node_id: id, path }) => `${id}:${path}`}
        columns={columns}
        actions={({ node, name, path }) => (
          <>
            <GrantsButton kind="share" name={name ?? path} mayGrant={isAdmin()} />
            <ChangeShareButton node={node} directory={path} onClosed={refresh} />
            <StopSharingButton node={node} directory={path} onClosed={refresh} />
          </>
        )}
        empty={
          <Empty title="No shares yet">
            <p>A share is a directory of a node that tasks and services may mount.</p>
          </Empty>
        }
      />
    </main>
  );
}
