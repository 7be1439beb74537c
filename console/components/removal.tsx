/** The dialog that shows what a removal would lose and stop, and takes the consent for the losses. */
import { useSignal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import type {
  DependantView,
  LossAcceptance,
  RemovalView,
} from '../../src/platform/removals/model.ts';
import { useLive } from '../api/live.ts';
import { Confirm, DialogButton } from './dialog.tsx';
import { LoadingOrError } from './feedback.tsx';
import { Checkbox } from './form.tsx';
import { Message } from './message.tsx';

interface RemovalProps {
  readonly title: string;
  /** Label of the confirm button; a verb. */
  readonly action: string;
  /** If set, the user must type this name to confirm. */
  readonly name?: string;
  readonly preview: (signal: AbortSignal) => Promise<RemovalView>;
  readonly remove: (acceptance: LossAcceptance) => Promise<unknown>;
  readonly children: ComponentChildren;
}

/** A preview can be expensive, and the controller rejects a consent that is out of date. */
const pollMs = 60_000;

export function RemovalButton({
  label,
  onClosed,
  ...props
}: RemovalProps & { readonly label: string; readonly onClosed?: () => void }) {
  return (
    <DialogButton label={label} class="dangerous" {...(onClosed && { onClosed })}>
      {(onClose) => <RemovalDialog {...props} onClose={onClose} />}
    </DialogButton>
  );
}

export function RemovalDialog({
  preview,
  remove,
  children,
  ...confirm
}: RemovalProps & { readonly onClose: () => void }) {
  const { data, error, refresh } = useLive('removal', preview, pollMs);
  const acceptedId = useSignal<string | null>(null);
  const { loses = [], stops = [], remains = [], loss_id: lossId = null } = data.value ?? {};
  const isAccepted = lossId !== null && acceptedId.value === lossId;
  const send = () =>
    remove(isAccepted ? { accept_loss: true, loss_id: lossId } : {}).catch((thrown: unknown) => {
      refresh();
      throw thrown;
    });
  return (
    <Confirm
      {...confirm}
      isLocked={data.value === null || (loses.length > 0 && !isAccepted)}
      onConfirm={send}
    >
      {children}
      {data.value === null && <LoadingOrError error={error.value} />}
      {loses.length > 0 && (
        <div class="notice danger-edge">
          <Dependants heading="The cluster loses this data, which has no other copy:" all={loses} />
          <Checkbox
            label="Accept the loss"
            isOn={isAccepted}
            onChange={(isOn) => (acceptedId.value = isOn ? lossId : null)}
          />
        </div>
      )}
      <Dependants heading="These stop working:" all={stops} />
      <Dependants heading="These remain:" all={remains} />
    </Confirm>
  );
}

function Dependants({
  heading,
  all,
}: {
  readonly heading: string;
  readonly all: readonly DependantView[];
}) {
  if (all.length === 0) return null;
  return (
    <>
      <p>{heading}</p>
      <ul>
        {all.map(({ kind, description }) => (
          <li key={`${kind} ${description}`}>
            <Message text={description} />
          </li>
        ))}
      </ul>
    </>
  );
}
