/** The dialog that moves a project, service or volume to another node. */
import { useSignal } from '@preact/signals';
import { request } from '../../api/api.ts';
import { type BackupChoices, loadBackupChoices } from '../../api/backups.ts';
import { Dialog } from '../../components/dialog.tsx';
import { SelectField } from '../../components/form.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { OperationForm } from './operation-progress.tsx';

interface Props {
  readonly name: string;
  readonly onClose: () => void;
}

export function MoveDialog({ name, onClose }: Props) {
  return (
    <Dialog title={`Move ${name}`} isWide onClose={onClose}>
      <Loaded load={loadBackupChoices} onCancel={onClose}>
        {(choices) => <Move name={name} choices={choices} onClose={onClose} />}
      </Loaded>
    </Dialog>
  );
}

function Move({ name: id, choices, onClose }: Props & { readonly choices: BackupChoices }) {
  const current = choices.applications.find(({ name }) => name === id)?.node;
  const others = choices.nodes.map(({ name }) => name).filter((name) => name !== current);
  const hasBackup = (node: string) =>
    choices.backups.some(({ name, to }) => name === id && to.split(':')[0] === node);
  const node = useSignal(others.find((it) => !hasBackup(it)) ?? others[0] ?? '');
  const start = () => request('POST /applications/:id/move', { id, node: node.value, stop: true });
  return (
    <OperationForm action="Move" isLocked={others.length === 0} start={start} onClose={onClose}>
      {others.length === 0 ? (
        <p>
          No other trusted worker is online. <a href="/nodes">Add a node</a> first.
        </p>
      ) : (
        <>
          <SelectField label="New node" value={node} options={others.map((it) => [it, it])} />
          {hasBackup(node.value) && (
            <small class="warning">
              A backup of {id} is on this node too, so both could be lost together.
            </small>
          )}
          <p>Running services stop for the final copy, and then start on the new node.</p>
        </>
      )}
    </OperationForm>
  );
}
