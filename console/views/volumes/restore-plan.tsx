/** The plan of a restore, with the button that starts it. */

import { useSignal } from '@preact/signals';
import {
  changeLinesOf,
  effectsOf,
  overwrittenBy,
} from '../../../src/apps/backups/model/restore-text.ts';
import type { OutputOf } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { Form, TextField } from '../../components/form.tsx';
import { Message } from '../../components/message.tsx';
import type { RestoreInput } from '../../model/backup-form.ts';
import { escapeInvisible, exactTime, sanitise, size } from '../../model/format.ts';
import type { Operation } from './operation-progress.tsx';

export type RestorePlan = OutputOf<'POST /applications/:id/restore/plan'>;

/** Only a restore that deletes files requires the user to type its name. */
export function ConfirmPlan({
  input,
  plan,
  onBack,
  onStarted,
}: {
  readonly input: RestoreInput;
  readonly plan: RestorePlan;
  readonly onBack: () => void;
  readonly onStarted: (operation: Operation) => void;
}) {
  const typed = useSignal('');
  const lost = overwrittenBy(plan);
  const isInPlace = lost.length > 0;
  const start = async () =>
    onStarted(await request('POST /applications/:id/restore', { ...input, in_place: lost }));
  return (
    <Form
      action={isInPlace ? 'Restore in place' : 'Restore'}
      cancel="Back"
      isDangerous={isInPlace}
      isLocked={isInPlace && typed.value !== input.id}
      onCancel={onBack}
      onSubmit={start}
    >
      <section aria-label="Plan">
        <p>
          This restores {sanitise(input.id)} as of <b>{exactTime(plan.created_at)}</b>, on{' '}
          {sanitise(plan.node)}.
        </p>
        <ul class="plain outcome">
          {plan.paths.map(({ path, action, reason }) => (
            <li key={path}>
              <div class="line-of">
                {escapeInvisible(path)}{' '}
                <b class={action === 'overwrite' ? 'danger' : ''}>{action}</b>
              </div>
              {reason && (
                <div class="muted">
                  <Message text={reason} />
                </div>
              )}
            </li>
          ))}
        </ul>
        <p>{effectsOf(plan)}</p>
        {changeLinesOf(plan).map((line) => (
          <p key={line}>{escapeInvisible(line)}</p>
        ))}
        {plan.disks
          .filter((it) => it.needed_bytes > 0)
          .map((it) => (
            <p key={it.paths.join()} class="muted">
              Disk space for {sanitise(it.paths.join(', '))}: {size(it.needed_bytes)} needed,{' '}
              {size(it.free_bytes)} free.
            </p>
          ))}
        {plan.notes.map((note) => (
          <p key={note} class="notice">
            <Message text={note} />
          </p>
        ))}
      </section>
      {isInPlace && (
        <div class="notice danger-edge">
          The disk has no room for both versions. Once the backup is verified, the present files of{' '}
          {escapeInvisible(lost.join(', '))} are deleted. This cannot be undone.
          <TextField label={`Type ${input.id} to confirm`} value={typed} />
        </div>
      )}
    </Form>
  );
}
