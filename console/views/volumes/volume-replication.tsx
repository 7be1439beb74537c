/** The replications on the Volumes page, and the dialogs that set up and promote them. */

import { useSignal } from '@preact/signals';
import { serviceLimits } from '../../../src/apps/services/limits.ts';
import {
  failoverWarning,
  lossText,
  promotionText,
  roundedDuration,
} from '../../../src/apps/volumes/model/replication-text.ts';
import type { VolumeView } from '../../../src/client/client.ts';
import { parseDuration } from '../../../src/lib/duration.ts';
import { request } from '../../api/api.ts';
import { mayManage, maySubmit } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { Confirm, DialogButton } from '../../components/dialog.tsx';
import { Checkbox, SelectField, TextField } from '../../components/form.tsx';
import { Message } from '../../components/message.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { itemsOf } from '../../model/backup-form.ts';
import { sanitise } from '../../model/format.ts';
import { NodeField } from '../nodes/node-field.tsx';

type Replication = NonNullable<VolumeView['replication']>;

interface DialogProps {
  readonly replication: Replication;
  readonly onClose: () => void;
}

export function Replications() {
  const { data, refresh } = useEndpoint('GET /replications');
  const dialogsOf = ({ state, losses }: Replication) =>
    [
      ...(state === 'held' ? [['Accept source…', AcceptSource] as const] : []),
      ...(losses.length > 0 ? [['Acknowledge loss…', Acknowledge] as const] : []),
      ['Promote…', Promote],
      ['Change…', Replicate],
      ['Turn off…', TurnOff],
    ] as const;
  return (
    <>
      <div class="title second">
        <h2>Replication</h2>
        {maySubmit() && (
          <DialogButton label="Replicate…" onClosed={refresh}>
            {(onClose) => <Replicate onClose={onClose} />}
          </DialogButton>
        )}
      </div>
      <PlainTable
        label="Replications"
        rows={data.value ?? []}
        keyOf={({ name }) => name}
        columns={[
          { title: 'Name', isLong: true, cell: ({ name }) => name },
          {
            title: 'Data',
            isLong: true,
            cell: ({ volumes, paths }) => sanitise([...volumes, ...paths].join(', ')),
          },
          {
            title: 'Copy',
            isLong: true,
            cell: ({ state, age_ms: ageMs, error }) => (
              <div>
                <State
                  state={state}
                  {...(ageMs !== null && { note: `${roundedDuration(ageMs)} old` })}
                />
                {error === null ? null : (
                  <div>
                    <Message text={error} />
                  </div>
                )}
              </div>
            ),
          },
          { title: 'Failover', isLong: true, cell: (it) => <Message text={lossText(it)} /> },
          {
            title: 'Last promotion',
            isLong: true,
            cell: (it) => sanitise(it.last_promotion ?? '–'),
          },
        ]}
        actions={(replication) =>
          mayManage(replication) &&
          dialogsOf(replication).map(([label, Content]) => (
            <DialogButton key={label} label={label} onClosed={refresh}>
              {(onClose) => <Content replication={replication} onClose={onClose} />}
            </DialogButton>
          ))
        }
        empty={<p class="muted">No volume has a copy on a second node.</p>}
      />
    </>
  );
}

function Replicate({ replication, onClose }: Partial<DialogProps> & Pick<DialogProps, 'onClose'>) {
  const name = useSignal(replication?.name ?? '');
  const to = useSignal(replication?.to ?? '');
  const every = useSignal(replication ? `${replication.every_ms / 1000}s` : '5m');
  const failover = useSignal(replication?.failover ?? 'manual');
  const live = useSignal(replication?.live.join(', ') ?? '');
  const pause = useSignal(
    `${(replication?.max_pause_ms ?? serviceLimits.copyPauseMsDefault) / 1000}s`,
  );
  const send = async () =>
    await request('POST /applications/:id/replication', {
      id: name.value,
      to: to.value,
      every_ms: parseDuration(every.value),
      max_pause_ms: parseDuration(pause.value),
      failover: failover.value,
      live: itemsOf(live.value),
    });
  return (
    <Confirm title="Replicate" action="Replicate" onClose={onClose} onConfirm={send}>
      <TextField
        label="Volume, project or service"
        name="id"
        value={name}
        hint="All data of its project is copied at one instant."
      />
      <NodeField label="Node for the copy" name="to" value={to} />
      <TextField
        label="Interval"
        name="every_ms"
        value={every}
        hint="A failover loses the writes since the last copy."
      />
      <TextField
        label="Copy live"
        name="live"
        value={live}
        required={false}
        hint="Optional. Large media that is read without a pause, such as ./photos."
      />
      <TextField label="Longest pause" name="max_pause_ms" value={pause} />
      <SelectField
        label="Failover"
        value={failover}
        options={[
          ['manual', 'Manual'],
          ['auto', 'Automatic (experimental; needs three controllers)'],
        ]}
      />
      {failover.value === 'auto' && <p>Warning: {failoverWarning}</p>}
    </Confirm>
  );
}

function Promote({ replication: current, onClose }: DialogProps) {
  // A failover must not reverse the direction of a dialog that is open.
  const replication = useSignal(current).value;
  const { name: id, is_source_online: isOnline, to } = replication;
  const skipsFinalCopy = useSignal(false);
  const usesLastCopy = skipsFinalCopy.value || !isOnline;
  const send = () =>
    request('POST /applications/:id/promote', { id, last_copy: usesLastCopy, to: to ?? undefined });
  return (
    <Confirm
      title={`Promote the copy of ${id}?`}
      action="Promote"
      name={id}
      onClose={onClose}
      onConfirm={send}
    >
      <p>
        <Message text={promotionText(replication, usesLastCopy)} />
      </p>
      {isOnline && (
        <Checkbox
          label="Take no final copy"
          isOn={skipsFinalCopy.value}
          onChange={(isOn) => (skipsFinalCopy.value = isOn)}
        />
      )}
    </Confirm>
  );
}

function TurnOff({ replication: { name: id }, onClose }: DialogProps) {
  const send = () => request('DELETE /applications/:id/replication', { id });
  return (
    <Confirm title={`Stop replicating ${id}?`} action="Turn off" onClose={onClose} onConfirm={send}>
      <p>The copy is deleted. Services with automatic failover restart once.</p>
    </Confirm>
  );
}

function AcceptSource({ replication: { name: id }, onClose }: DialogProps) {
  const send = () => request('POST /applications/:id/replication', { id, accept_source: true });
  return (
    <Confirm
      title={`Keep the current files of ${id}?`}
      action="Accept source"
      onClose={onClose}
      onConfirm={send}
    >
      <p>
        The copy is set aside as a volume, and replication resumes. To continue from the copy
        instead, promote it without a final copy.
      </p>
    </Confirm>
  );
}

function Acknowledge({ replication: { name: id, losses }, onClose }: DialogProps) {
  const send = () => request('POST /applications/:id/replication/acknowledge', { id });
  return (
    <Confirm
      title={`End the alert for ${id}?`}
      action="Acknowledge"
      onClose={onClose}
      onConfirm={send}
    >
      {losses.map((loss) => (
        <p key={loss}>
          <Message text={loss} />.
        </p>
      ))}
      <p>The data that was set aside is kept.</p>
    </Confirm>
  );
}
