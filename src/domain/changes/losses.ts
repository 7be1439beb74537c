/** The confirmation of a request that has no plan, but would lose data. */
import { MusterError } from '../../lib/errors.ts';
import { Type } from '../../lib/schema.ts';

export const AcceptLoss = Type.Optional(
  Type.Boolean({
    description: 'accept the loss that an error with the reason `unconfirmed_loss` describes',
  }),
);

/** The `loss_id` with which a backup accepts shorter retention, but no loss that an earlier backup found. */
export const retentionLossId = 'retention';

/** A client shows this error, and repeats its request with `accept_loss` if the user agrees. */
export function unconfirmedLoss(message: string, details: string): MusterError {
  return new MusterError('CONFLICT', message, {
    reason: { code: 'unconfirmed_loss' },
    details,
    suggestion: 'to accept that, repeat the request with accept_loss',
  });
}
