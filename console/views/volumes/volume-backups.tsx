/** The list of application backups. */

import { useSignal } from '@preact/signals';
import type { JSX } from 'preact';
import { lastScheduleNotes, sharingNotesOf } from '../../../src/apps/backups/model/backup-text.ts';
import type { OutputOf } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import type { Backup } from '../../api/backups.ts';
import { mayManage, maySubmit } from '../../api/identity.ts';
import { useEndpoint, useLive } from '../../api/live.ts';
import {
  Confirm,
  ConfirmButton,
  Dialog,
  DialogButton,
  RemoveButton,
} from '../../components/dialog.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { Message } from '../../components/message.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { frequencies, onRequest } from '../../model/backup-form.ts';
import { ago, sanitise, size } from '../../model/format.ts';
import { BackUpNow, BackupDialog } from './backup-dialog.tsx';
import { RestoreDialog } from './restore-dialog.tsx';

const repositoriesRefreshMs = 3_600_000;

/** The state of a backup, with the time of the last success and any problems. */
export function BackupState({ backup }: { readonly backup: Backup | null }) {
  if (backup === null) return <>none</>;
  const { state, error, warnings, succeeded_at: succeededAt } = backup;
  return (
    <div>
      <State state={state} {...(succeededAt !== null && { note: ago(succeededAt, Date.now()) })} />
      {(error === null ? warnings : [error]).map((line) => (
        <div key={line}>
          <Message text={line} />
        </div>
      ))}
    </div>
  );
}

const withNote = (text: JSX.Element | string, note: string | false) => (
  <div>
    {text} <div class="muted note">{note}</div>
  </div>
);

type Row = OutputOf<'GET /application-backups'>[number];

function AcceptLoss({ backup, onClose }: { readonly backup: Row; readonly onClose: () => void }) {
  // The row is refreshed while the dialog is open.
  const { name: id, to, error, loss_id } = useSignal(backup).value;
  return (
    <Confirm
      title={`Accept the loss in the backup of ${id}?`}
      action="Accept and back up"
      onClose={onClose}
      onConfirm={() =>
        request('POST /applications/:id/backup', { id, to, accept_loss: true, loss_id })
      }
    >
      <p>
        <Message text={error ?? ''} />
      </p>
      <p>
        First check that no disk is missing. This backup accepts that loss, creates the repository
        if it is gone, and deletes the snapshots that the retention does not keep.
      </p>
    </Confirm>
  );
}

/** @param children Shown if there is no backup. */
export function BackupTable({
  backups,
  onChanged,
  children,
}: {
  readonly backups: OutputOf<'GET /application-backups'>;
  readonly onChanged: () => void;
  readonly children: JSX.Element;
}) {
  return (
    <PlainTable
      label="Backups"
      rows={backups}
      keyOf={({ name, to }) => `${name} ${to}`}
      columns={[
        {
          title: 'Data',
          isLong: true,
          cell: (it) => withNote(it.name, sanitise(it.data.join(', '))),
        },
        {
          title: 'Destination',
          isLong: true,
          cell: (it) =>
            withNote(
              sanitise(it.to),
              [
                it.schedule ? (frequencies.get(it.schedule) ?? sanitise(it.schedule)) : onRequest,
                ...sharingNotesOf(it),
              ].join('; '),
            ),
        },
        {
          title: 'Last backup',
          isLong: true,
          cell: (it) =>
            withNote(
              <BackupState backup={it} />,
              it.checked_at !== null && `checked ${ago(it.checked_at, Date.now())}`,
            ),
        },
        {
          title: 'Size',
          cell: (it) =>
            withNote(
              size(it.size_bytes),
              it.repository_bytes !== null && `${size(it.repository_bytes)} stored`,
            ),
        },
      ]}
      actions={(backup) =>
        mayManage(backup) && (
          <>
            <DialogButton label="Back up now" onClosed={onChanged}>
              {(onClose) => <BackUpNow backup={backup} onClose={onClose} />}
            </DialogButton>
            {backup.has_loss && (
              <DialogButton label="Accept the loss…" onClosed={onChanged}>
                {(onClose) => <AcceptLoss backup={backup} onClose={onClose} />}
              </DialogButton>
            )}
            <DialogButton label="Restore…" onClosed={onChanged}>
              {(onClose) => <RestoreDialog name={backup.name} backup={backup} onClose={onClose} />}
            </DialogButton>
            <DialogButton label="Change…" onClosed={onChanged}>
              {(onClose) => <BackupDialog name={backup.name} to={backup.to} onClose={onClose} />}
            </DialogButton>
            <ConfirmButton
              label="Turn off…"
              title={`Stop backing up ${backup.name} to ${sanitise(backup.to)}?`}
              action="Turn off"
              onClosed={onChanged}
              onConfirm={() =>
                request('DELETE /applications/:id/backup-settings', {
                  id: backup.name,
                  to: backup.to,
                })
              }
            >
              <p>The existing backups are kept, and “Restore from a repository” finds them.</p>
              {lastScheduleNotes(backup, backups).map((note) => (
                <p key={note} class="notice">
                  <Message text={note} />
                </p>
              ))}
            </ConfirmButton>
          </>
        )
      }
      empty={children}
    />
  );
}

/** Loaded on request, because the nodes measure their repositories. */
function NodeRepositories({ onClose }: { readonly onClose: () => void }) {
  const load = (signal: AbortSignal) => request('GET /backup-repositories', {}, { signal });
  const { data, error, refresh } = useLive('repositories', load, repositoriesRefreshMs);
  const remove = (id: string) =>
    request('DELETE /backup-repositories/:id', { id, accept_loss: true }).then(refresh);
  return (
    <Dialog title="Repositories on nodes" onClose={onClose}>
      {data.value === null ? (
        <LoadingOrError error={error.value} />
      ) : (
        <PlainTable
          label="Repositories"
          rows={data.value}
          keyOf={({ id }) => id}
          columns={[
            { title: 'Name', isLong: true, cell: ({ id }) => id },
            { title: 'Size', cell: (it) => size(it.size_bytes) },
          ]}
          actions={({ id, is_used: isUsed }) =>
            isUsed ? (
              <>in use</>
            ) : (
              <RemoveButton name={id} remove={() => remove(id)}>
                <p>All its snapshots are deleted.</p>
              </RemoveButton>
            )
          }
          empty={<p class="muted">No online node has a repository in its data directory.</p>}
        />
      )}
      <div class="buttons">
        <button type="button" onClick={onClose}>
          Close
        </button>
      </div>
    </Dialog>
  );
}

export function ApplicationBackups() {
  const { data, error, refresh } = useEndpoint('GET /application-backups');
  if (data.value === null) return <LoadingOrError error={error.value} />;
  return (
    <>
      <div class="title">
        <h2>Applications</h2>
        {maySubmit() && (
          <>
            <DialogButton label="New backup…" class="primary" onClosed={refresh}>
              {(onClose) => <BackupDialog name="" onClose={onClose} />}
            </DialogButton>
            <DialogButton label="Restore from a repository…" onClosed={refresh}>
              {(onClose) => <RestoreDialog name="" backup={null} onClose={onClose} />}
            </DialogButton>
            <DialogButton label="Repositories on nodes…">
              {(onClose) => <NodeRepositories onClose={onClose} />}
            </DialogButton>
          </>
        )}
      </div>
      <BackupTable backups={data.value} onChanged={refresh}>
        <p class="muted">No project, service or volume is backed up.</p>
      </BackupTable>
    </>
  );
}
