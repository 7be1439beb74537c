/** The button that ends the session. */
import { useSignal } from '@preact/signals';
import { type ApiError, call, isSignedOut, toApiError } from '../api/api.ts';
import { clearAfterSignOut } from '../api/session.ts';
import { Dialog } from './dialog.tsx';
import { ErrorMessage } from './feedback.tsx';

export function SignOutButton({ class: className = '' }: { readonly class?: string }) {
  const failure = useSignal<ApiError | null>(null);
  const signOut = async () => {
    try {
      await call('DELETE', '/session');
      clearAfterSignOut();
    } catch (error) {
      // The request itself reports a session that had already ended.
      if (isSignedOut.value) clearAfterSignOut();
      else failure.value = toApiError(error);
    }
  };
  return (
    <>
      <button type="button" class={className} onClick={() => void signOut()}>
        Sign out
      </button>
      {failure.value && (
        <Dialog title="You are still signed in" done="Close" onClose={() => (failure.value = null)}>
          <ErrorMessage error={failure.value} />
          <p>Your session is still valid. Try again before you leave this computer.</p>
        </Dialog>
      )}
    </>
  );
}
