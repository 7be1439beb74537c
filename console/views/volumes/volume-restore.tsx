/** The dialog that shows the plan of a restore, and then starts it. */
import { useSignal } from '@preact/signals';
import { overwrittenBy, planLines } from '../../../src/apps/volumes/model/restore-text.ts';
import { request } from '../../api/api.ts';
import { useLive } from '../../api/live.ts';
import { untilSucceeded } from '../../api/operations.ts';
import { Dialog } from '../../components/dialog.tsx';
import { Checkbox, Form, SelectField, TextField } from '../../components/form.tsx';
import { sanitise } from '../../model/format.ts';
import {
  type DialogProps,
  itemsOf,
  onceMs,
  repositoryHint,
  ServerFields,
} from './backup-fields.tsx';
import { CurrentOperations } from './operations.tsx';

type Plan = Parameters<typeof planLines>[0];

export function Restore({ name, backup, onClose }: DialogProps) {
  const load = async (signal: AbortSignal) =>
    backup === null
      ? []
      : await request('GET /volumes/:id/snapshots', { id: name, from: backup.to }, { signal });
  const { data } = useLive(`snapshots of ${name}`, load, onceMs);
  const id = useSignal(name);
  const from = useSignal('');
  const secret = useSignal('RESTIC_PASSWORD');
  const snapshot = useSignal('latest');
  const node = useSignal('');
  const directory = useSignal('');
  const allow = useSignal('');
  const login = useSignal('');
  const hostKey = useSignal('');
  const paths = useSignal('');
  const include = useSignal('');
  const flags = useSignal({
    confirm_losses: false,
    skip_backup: false,
    skip_live: false,
    undo: false,
  });
  const { undo } = flags.value;
  const source = {
    snapshot: snapshot.value,
    paths: itemsOf(paths.value),
    include: itemsOf(include.value),
    ...(backup ? { from: backup.to } : { from: from.value, password_secret: secret.value }),
    ...(login.value !== '' && { login_secret: login.value }),
    ...(hostKey.value !== '' && { host_key: hostKey.value }),
    ...(node.value !== '' && { node: node.value }),
    ...(directory.value !== '' && { node_directory: directory.value }),
  };
  const input = { id: id.value, allow: itemsOf(allow.value), ...flags.value, ...(!undo && source) };
  // Any edit withdraws the plan.
  const key = JSON.stringify(input);
  const planned = useSignal<{ readonly key: string; readonly plan: Plan } | null>(null);
  const plan = planned.value?.key === key ? planned.value.plan : null;
  const lost = plan ? overwrittenBy(plan) : [];
  const typed = useSignal('');
  async function submit(): Promise<void> {
    if (plan === null) {
      planned.value = { key, plan: await request('POST /volumes/:id/restore/plan', input) };
      typed.value = '';
      return;
    }
    const pinned = { in_place: lost, ...(plan.snapshot && { snapshot: plan.snapshot }) };
    await untilSucceeded(await request('POST /volumes/:id/restore', { ...input, ...pinned }));
    onClose();
  }
  const checkbox = (flag: keyof typeof flags.value, label: string) => (
    <Checkbox
      label={label}
      isOn={flags.value[flag]}
      onChange={(isOn) => (flags.value = { ...flags.value, [flag]: isOn })}
    />
  );
  const known = (data.value ?? []).map(
    (it) =>
      [it.id, `${it.created_at} (${it.id}${it.before ? `, before ${it.before}` : ''})`] as const,
  );
  return (
    <Dialog title={`Restore ${name || 'from a repository'}?`} onClose={onClose}>
      <Form
        action={plan ? `Restore${lost.length > 0 ? ' in place' : ''}` : 'Show the plan'}
        cancel="Cancel"
        isDangerous={plan !== null}
        isLocked={plan !== null && typed.value !== id.value}
        onCancel={onClose}
        onSubmit={submit}
      >
        {name === '' && <TextField label="Project, service or volume" name="id" value={id} />}
        {checkbox('undo', 'Undo the last restore instead')}
        {!undo && (
          <>
            {backup === null ? (
              <>
                <TextField label="Repository" name="from" value={from} hint={repositoryHint} />
                <TextField label="Password secret" name="password_secret" value={secret} />
                <ServerFields repository={from.value} login={login} hostKey={hostKey} />
                <TextField label="Snapshot" name="snapshot" value={snapshot} />
              </>
            ) : (
              <SelectField
                label="Snapshot"
                value={snapshot}
                options={[['latest', 'The latest'], ...known.toReversed()]}
              />
            )}
            <TextField
              label="Only these paths"
              name="paths"
              value={paths}
              required={false}
              hint="Optional. Volumes, bind mounts, directories or files, separated by commas."
            />
            <TextField
              label="Include"
              name="include"
              value={include}
              required={false}
              hint="Optional. Paths that the plan would keep, such as a library outside the project."
            />
            <TextField
              label="Node"
              name="node"
              value={node}
              required={false}
              hint="Optional. Default: the current or the original node."
            />
            <TextField
              label="Directory"
              name="node_directory"
              value={directory}
              required={false}
              hint="Optional. For relative bind mounts; default: the original one."
            />
            {checkbox('skip_live', 'Keep the present data that was saved live')}
          </>
        )}
        <TextField
          label="Approved access"
          name="allow"
          value={allow}
          required={false}
          hint="If the backup needs approval, enter the --allow items of the error, separated by commas."
        />
        {checkbox(
          'confirm_losses',
          'Drop settings that the snapshot lacks, such as a sign-in (--yes)',
        )}
        {checkbox('skip_backup', 'Take no snapshot before an image changes')}
        {plan && (
          <section aria-label="Plan">
            {planLines(plan).map((line) => (
              <p key={line}>{sanitise(line)}</p>
            ))}
            <TextField label={`Type ${id.value} to confirm`} value={typed} />
          </section>
        )}
        <CurrentOperations name={id.value} />
      </Form>
    </Dialog>
  );
}
