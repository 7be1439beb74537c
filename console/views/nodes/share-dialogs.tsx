/** The dialogs that share a directory, and that change a share. */

import { type Signal, useSignal } from '@preact/signals';
import type { NodeView } from '../../../src/client/client.ts';
import { type ShareRequest, shareRequestOf } from '../../../src/domain/nodes/lending-change.ts';
import { MusterError } from '../../../src/lib/errors.ts';
import { request } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
import { useLive } from '../../api/live.ts';
import { Confirm, DialogButton } from '../../components/dialog.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { bindField, Checkbox, TextField } from '../../components/form.tsx';
import { sanitise } from '../../model/format.ts';
import { type ShareForm, shareEffects, shareOf } from '../../model/share-form.ts';
import { NodeField } from './node-field.tsx';

interface ExistingShare {
  /** The name of the node. */
  readonly node: string;
  readonly present: ShareRequest;
  readonly usedBy: readonly string[];
}

async function findShare(node: string, path: string): Promise<ExistingShare | null> {
  const { id, lending } = await request('GET /nodes/:id', { id: node });
  if (!lending?.rules.directories?.includes(path)) return null;
  const listed = (await request('GET /shares', {})).find(
    (it) => it.node_id === id && it.path === path,
  );
  return { node, present: shareRequestOf(lending.rules, path), usedBy: listed?.used_by ?? [] };
}

const send = (id: string, share: ShareRequest) => request('POST /nodes/:id/lending', { id, share });

function ShareFields({ form }: { readonly form: Signal<ShareForm> }) {
  return (
    <>
      <TextField
        label="Serve to other nodes as"
        name="name"
        required={false}
        value={bindField(form, 'name')}
      />
      <Checkbox
        label="Let tasks write"
        isOn={form.value.write}
        onChange={(write) => (form.value = { ...form.value, write })}
      />
    </>
  );
}

/** Shares a directory. Without `node`, the dialog has a field for the node's name. */
export function ShareDialog({
  node,
  onClose,
}: {
  readonly node?: NodeView;
  readonly onClose: () => void;
}) {
  const nodeName = useSignal('');
  const directory = useSignal('');
  const form = useSignal<ShareForm>({ name: '', write: false });
  const share = async () => {
    const id = node?.name ?? nodeName.value.trim();
    const path = directory.value
      .trim()
      .replace(/\/+/g, '/')
      .replace(/(.)\/$/, '$1');
    if (await findShare(id, path))
      throw new MusterError('CONFLICT', `${path} is already shared`, {
        suggestion: 'to alter that share, select Change beside it',
      });
    await send(id, shareOf({ path }, form.value));
  };
  return (
    <Confirm
      title={node ? `Share a directory of ${sanitise(node.name)}` : 'Share a directory'}
      action="Share"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={share}
    >
      {node ? null : <NodeField value={nodeName} />}
      <TextField label="Directory" name="path" placeholder="/srv/data" value={directory} />
      <ShareFields form={form} />
    </Confirm>
  );
}

export function ChangeShareButton({
  node,
  directory,
  onClosed,
}: {
  /** The name of the node. */
  readonly node: string;
  readonly directory: string;
  readonly onClosed: () => void;
}) {
  return (
    isAdmin() && (
      <DialogButton label="Change…" onClosed={onClosed}>
        {(onClose) => <LoadedChangeDialog node={node} directory={directory} onClose={onClose} />}
      </DialogButton>
    )
  );
}

function LoadedChangeDialog({
  node,
  directory,
  onClose,
}: {
  readonly node: string;
  readonly directory: string;
  readonly onClose: () => void;
}) {
  const { data, error } = useLive(`share ${node} ${directory}`, () => findShare(node, directory));
  if (data.value === null) return <LoadingOrError error={error.value} />;
  return <ChangeDialog {...data.value} onClose={onClose} />;
}

function ChangeDialog({
  node,
  present,
  usedBy,
  onClose,
}: ExistingShare & { readonly onClose: () => void }) {
  const form = useSignal<ShareForm>({ name: present.name ?? '', write: present.write ?? false });
  const next = shareOf(present, form.value);
  const effects = shareEffects(present, next);
  return (
    <Confirm
      title={`Change the share ${sanitise(present.path)}`}
      action="Save"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={() => send(node, next)}
    >
      <ShareFields form={form} />
      {effects.length > 0 && (
        <p class="notice warning-edge">
          {sanitise(effects.join(' '))}
          {usedBy.length > 0 && ` The share is used by ${sanitise(usedBy.join(', '))}.`}
        </p>
      )}
    </Confirm>
  );
}
