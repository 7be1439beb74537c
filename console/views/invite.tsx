import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type { JoinCodeView } from '../../src/client/client.ts';
import { useAct } from '../api/act.ts';
import { request } from '../api/api.ts';
import { Dialog, Opener } from '../parts/dialog.tsx';
import { Loading, Problem } from '../parts/notice.tsx';
import { CopyText } from '../parts/take-along.tsx';

/** A button that shows what to paste on the machine that joins. */
export function AddMachine({ isPrimary = false }: { readonly isPrimary?: boolean }) {
  return (
    <Opener label="Add a machine" class={isPrimary ? 'primary' : ''}>
      {(onClose) => <Invitation onClose={onClose} />}
    </Opener>
  );
}

/** Makes a join code, and shows the commands with it. */
function Invitation({ onClose }: { readonly onClose: () => void }) {
  const code = useSignal<JoinCodeView | null>(null);
  const { error, run } = useAct();
  useEffect(() => {
    void run(async () => {
      code.value = await request('POST /join/codes', {});
    });
  }, []);
  return (
    <Dialog title="Add a machine" done="Close" onClose={onClose}>
      <Problem error={error} />
      {code.value === null && error === null ? <Loading /> : null}
      {code.value === null ? null : (
        <>
          <JoinCommands code={code.value} />
          <p class="muted">
            Lets one machine in, until {new Date(code.value.expires_at).toLocaleTimeString()}.
            People at its command line may run tasks, and handle their own.
          </p>
        </>
      )}
    </Dialog>
  );
}

/** What to paste on the machine that joins with the code. */
export function JoinCommands({ code }: { readonly code: JoinCodeView }) {
  return (
    <>
      <p>Paste this into a shell of the next machine. It installs Muster from here, and joins.</p>
      <CopyText text={code.install_command} />
      <p>Where Muster is installed already:</p>
      <CopyText text={code.command} />
    </>
  );
}
