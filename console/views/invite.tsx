/** The "Add node" button and its dialog. */
import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type { JoinCodeView } from '../../src/client/client.ts';
import { useAct } from '../api/act.ts';
import { request } from '../api/api.ts';
import { Dialog, Opener } from '../parts/dialog.tsx';
import { Loading, Problem } from '../parts/notice.tsx';
import { CopyText } from '../parts/take-along.tsx';

/** A button that shows the command to run on a new machine. */
export function AddMachine({ isPrimary = false }: { readonly isPrimary?: boolean }) {
  return (
    <Opener label="Add node" class={isPrimary ? 'primary' : ''}>
      {(onClose) => <AddNodeDialog onClose={onClose} />}
    </Opener>
  );
}

/** Creates a join code and shows the commands that use it. */
function AddNodeDialog({ onClose }: { readonly onClose: () => void }) {
  const code = useSignal<JoinCodeView | null>(null);
  const { error, run } = useAct();
  useEffect(() => {
    void run(async () => {
      code.value = await request('POST /join/codes', {});
    });
  }, []);
  return (
    <Dialog title="Add node" done="Close" onClose={onClose}>
      <Problem error={error} />
      {code.value === null && error === null ? <Loading /> : null}
      {code.value === null ? null : (
        <>
          <JoinCommands code={code.value} />
          <p class="muted">
            This single-use join code expires at{' '}
            {new Date(code.value.expires_at).toLocaleTimeString()}. Local users of the new node can
            submit tasks and manage their own.
          </p>
        </>
      )}
    </Dialog>
  );
}

/** The commands that join a machine with the given code. */
export function JoinCommands({ code }: { readonly code: JoinCodeView }) {
  return (
    <>
      <p>Run this command on the new machine to install Muster and join the cluster:</p>
      <CopyText text={code.install_command} />
      <p>If Muster is already installed:</p>
      <CopyText text={code.command} />
    </>
  );
}
