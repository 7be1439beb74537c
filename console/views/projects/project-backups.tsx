/** The Backups tab of a project: its backups, its volumes and the recent operations on them. */

import type { OutputOf, ProjectView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { mayManage } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { DialogButton, RemoveButton } from '../../components/dialog.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { ago, sanitise, size } from '../../model/format.ts';
import { BackupDialog } from '../volumes/backup-dialog.tsx';
import { Operations } from '../volumes/operations.tsx';
import { RestoreDialog } from '../volumes/restore-dialog.tsx';
import { BackupState, BackupTable } from '../volumes/volume-backups.tsx';

interface Props {
  readonly project: ProjectView;
  readonly backups: OutputOf<'GET /application-backups'>;
}

export function ProjectBackups({
  project,
  backups,
  onChanged,
}: Props & { readonly onChanged: () => void }) {
  const { name } = project;
  const isFirst = backups.length === 0;
  return (
    <>
      <BackupTable backups={backups} onChanged={onChanged}>
        <p>
          {name} is not backed up. A backup saves its volumes, bind mounts, Compose file and
          secrets.
        </p>
      </BackupTable>
      {mayManage(project) && (
        <div class="buttons">
          <DialogButton
            label={isFirst ? 'Set up a backup…' : 'Add a destination…'}
            class={isFirst ? 'primary' : ''}
            onClosed={onChanged}
          >
            {(onClose) => <BackupDialog name={name} onClose={onClose} />}
          </DialogButton>
          <DialogButton label="Restore from a repository…">
            {(onClose) => <RestoreDialog name={name} backup={null} onClose={onClose} />}
          </DialogButton>
        </div>
      )}
      <div class="title second">
        <h2>Volumes</h2>
      </div>
      <Volumes project={project} backups={backups} />
      <Operations name={name} />
    </>
  );
}

function Volumes({ project, backups }: Props) {
  const { data, error, refresh } = useEndpoint('GET /volumes');
  if (data.value === null) return <LoadingOrError error={error.value} />;
  const own = new Set([
    ...project.volumes.map(({ name }) => name),
    ...project.bind_volumes,
    ...backups.flatMap((it) => it.data),
  ]);
  return (
    <PlainTable
      label="Volumes of the project"
      rows={data.value.filter((it) => own.has(it.set_aside_from ?? it.name))}
      keyOf={({ name }) => name}
      columns={[
        { title: 'Name', isLong: true, cell: ({ name }) => name },
        { title: 'Node', cell: ({ node }) => sanitise(node ?? '–') },
        { title: 'Size', cell: ({ size_bytes: bytes }) => size(bytes) },
        {
          title: 'Backup',
          isLong: true,
          cell: (it) => {
            if (it.set_aside_from) return `set aside ${ago(it.created_at, Date.now())}`;
            const isCopy = project.volumes.some(
              (volume) => volume.name === it.name && volume.is_copy,
            );
            return isCopy ? 'not needed for a copy' : <BackupState backup={it.backup} />;
          },
        },
      ]}
      actions={({ name, owner, set_aside_from: from }) =>
        from &&
        mayManage({ owner }) && (
          <RemoveButton
            name={name}
            remove={() => request('DELETE /volumes/:id', { id: name }).then(refresh)}
          >
            <p>
              These earlier files of {sanitise(from)} are deleted, so the restore that replaced them
              can no longer be undone.
            </p>
          </RemoveButton>
        )
      }
      empty={<p class="muted">The project has no volumes.</p>}
    />
  );
}
