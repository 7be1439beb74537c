/** Lets the user confirm a loss that the controller has reported for the request of a form. */
import { useSignal } from '@preact/signals';
import { MusterError } from '../../src/lib/errors.ts';
import { toApiError } from '../api/api.ts';
import { Checkbox } from './form.tsx';

/** @param subject The input on which the loss depends. Changing it withdraws the confirmation. */
export function useLossConsent(subject: string) {
  const reported = useSignal<string | null>(null);
  const confirmed = useSignal<string | null>(null);
  async function send<Result>(
    request: (consent: { readonly accept_loss: boolean }) => Promise<Result>,
  ): Promise<Result> {
    try {
      return await request({ accept_loss: confirmed.value === subject });
    } catch (thrown) {
      const { reasonCode, message, details } = toApiError(thrown);
      if (reasonCode !== 'unconfirmed_loss') throw thrown;
      reported.value = subject;
      throw new MusterError('CONFLICT', message, {
        details: details ?? undefined,
        suggestion: 'to continue, select "Accept the loss"',
      });
    }
  }
  const checkbox = reported.value === subject && (
    <Checkbox
      label="Accept the loss"
      isOn={confirmed.value === subject}
      onChange={(isOn) => (confirmed.value = isOn ? subject : null)}
    />
  );
  return { send, checkbox };
}
