/**
 * Allocates and frees regions of remote memory. A browser cannot use the memory protocol, so the controller
 * runs `muster mem` as the user.
 */
import { useSignal } from '@preact/signals';
import type { NodeMemoryView } from '../../src/client/client.ts';
import { parseDuration } from '../../src/lib/duration.ts';
import { parseSize } from '../../src/lib/size.ts';
import { unwrapForm } from '../api/api.ts';
import { commandOutput } from '../api/commands.ts';
import { maySubmit } from '../api/identity.ts';
import { Confirm, ConfirmButton } from '../components/dialog.tsx';
import { bindField, Checkbox, TextField } from '../components/form.tsx';
import { PlainTable } from '../components/plain-table.tsx';
import { sanitise, size } from '../model/format.ts';
import { parseField } from '../model/task-form.ts';

const switches = [
  ['--persist', 'Survive a reboot of the node'],
  ['--replicas=2', 'Survive the loss of one node'],
  ['--gpu', 'Use the memory of an NVIDIA GPU'],
] as const;

export function Allocate({ onClose }: { readonly onClose: () => void }) {
  const form = useSignal({ size: '', label: '', node: '', lease: '' });
  const chosen = useSignal<readonly string[]>([]);
  const allocate = async () => {
    const { label, node } = form.value;
    const amount = form.value.size.replaceAll(' ', '');
    const lease = form.value.lease.replaceAll(' ', '');
    unwrapForm(parseField('size', () => parseSize(amount)));
    if (lease !== '') unwrapForm(parseField('lease', () => parseDuration(lease)));
    const options = Object.entries({ label, on: node, lease }).flatMap(([name, text]) =>
      text.trim() === '' ? [] : `--${name}=${text.trim()}`,
    );
    await commandOutput(['mem', 'alloc', amount, ...options, ...chosen.value]);
  };
  const field = (name: keyof typeof form.value, label: string, placeholder: string) => (
    <TextField
      label={label}
      name={name}
      value={bindField(form, name)}
      required={name === 'size'}
      placeholder={placeholder}
    />
  );
  return (
    <Confirm title="Allocate a region" action="Allocate" onClose={onClose} onConfirm={allocate}>
      <div class="grid">
        {field('size', 'Size', 'e.g. 64m')}
        {field('label', 'Label', 'optional')}
        {field('node', 'Node', 'any')}
        {field('lease', 'Free it after', 'never')}
      </div>
      {switches.map(([option, label]) => (
        <Checkbox
          key={option}
          label={label}
          isOn={chosen.value.includes(option)}
          onChange={(isOn) => {
            const others = chosen.value.filter((other) => other !== option);
            chosen.value = isOn ? [...others, option] : others;
          }}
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
              onConfirm={() => commandOutput(['mem', 'free', handle])}
            >
              <p>The contents of the region are wiped. This cannot be undone.</p>
            </ConfirmButton>
          )
        }
      />
    </section>
  );
}
