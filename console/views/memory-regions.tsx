/** The dialog that allocates a region of remote memory, and the list that frees regions. */
import { useSignal } from '@preact/signals';
import type { NodeMemoryView } from '../../src/client/client.ts';
import { parseDuration } from '../../src/lib/duration.ts';
import { parseSize } from '../../src/lib/size.ts';
import { request, unwrapForm } from '../api/api.ts';
import { maySubmit } from '../api/identity.ts';
import { Confirm, ConfirmButton, Dialog } from '../components/dialog.tsx';
import { bindField, Checkbox, TextField } from '../components/form.tsx';
import { Message } from '../components/message.tsx';
import { PlainTable } from '../components/plain-table.tsx';
import { sanitise, size } from '../model/format.ts';
import { parseField } from '../model/task-form.ts';

const switches = [
  ['persist', 'Survive a reboot of the node'],
  ['replicas', 'Survive the loss of one node'],
  ['gpu', 'Use the memory of an NVIDIA GPU'],
] as const;

export function Allocate({ onClose }: { readonly onClose: () => void }) {
  const form = useSignal({ size_bytes: '', label: '', node: '', lease_ms: '' });
  const chosen = useSignal({ persist: false, replicas: false, gpu: false });
  const warning = useSignal<string | undefined>(undefined);
  const allocate = async () => {
    const parsed = (name: keyof typeof form.value, parse: (text: string) => number) =>
      unwrapForm(parseField(name, () => parse(form.value[name].replaceAll(' ', '')))).value;
    const node = form.value.node.trim();
    const region = await request('POST /memory/regions', {
      ...chosen.value,
      replicas: chosen.value.replicas ? 2 : 1,
      size_bytes: parsed('size_bytes', parseSize),
      label: form.value.label.trim(),
      ...(node !== '' && { node }),
      ...(form.value.lease_ms.trim() !== '' && { lease_ms: parsed('lease_ms', parseDuration) }),
    });
    warning.value = region.warning;
  };
  const field = (name: keyof typeof form.value, label: string, placeholder: string) => (
    <TextField
      label={label}
      name={name}
      value={bindField(form, name)}
      required={name === 'size_bytes'}
      placeholder={placeholder}
    />
  );
  if (warning.value !== undefined) {
    return (
      <Dialog title="Region allocated" done="Done" onClose={onClose}>
        <p>
          Warning: <Message text={warning.value} />
        </p>
      </Dialog>
    );
  }
  return (
    <Confirm
      title="Allocate a region"
      action="Allocate"
      onClose={() => (warning.value === undefined ? onClose() : undefined)}
      onConfirm={allocate}
    >
      <div class="grid">
        {field('size_bytes', 'Size', 'e.g. 64m')}
        {field('label', 'Label', 'optional')}
        {field('node', 'Node', 'any')}
        {field('lease_ms', 'Free it after', 'never')}
      </div>
      {switches.map(([name, label]) => (
        <Checkbox
          key={name}
          label={label}
          name={name}
          isOn={chosen.value[name]}
          onChange={(isOn) => (chosen.value = { ...chosen.value, [name]: isOn })}
        />
      ))}
    </Confirm>
  );
}

/** The regions whose handles the user may see. */
export function Regions({
  memories,
  onChanged,
}: {
  readonly memories: readonly NodeMemoryView[];
  readonly onChanged: () => void;
}) {
  const rows = memories.flatMap(({ node, regions }) =>
    regions.flatMap(({ handle, ...region }) =>
      handle === null || region.is_backup ? [] : { ...region, handle, node },
    ),
  );
  if (rows.length === 0) return null;
  return (
    <section class="second">
      <h2>Regions</h2>
      <PlainTable
        label="Regions"
        rows={rows}
        keyOf={({ node, handle }) => `${node} ${handle}`}
        columns={[
          { title: 'Handle', cell: ({ handle }) => <code>{handle}</code> },
          { title: 'Label', isLong: true, cell: ({ label }) => sanitise(label) || '–' },
          { title: 'Node', cell: ({ node }) => sanitise(node) },
          { title: 'Size', cell: (region) => size(region.size_bytes) },
        ]}
        actions={({ handle, label }) =>
          maySubmit() && (
            <ConfirmButton
              label="Free…"
              class="dangerous"
              title={`Free ${sanitise(label) || handle}?`}
              action="Free"
              onClosed={onChanged}
              onConfirm={() => request('POST /memory/regions/free', { handle })}
            >
              <p>The contents of the region are wiped. This cannot be undone.</p>
            </ConfirmButton>
          )
        }
      />
    </section>
  );
}
