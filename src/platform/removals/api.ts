/** API schemas for the preview of a removal, and for the acceptance of its losses. */

import { optional, Type } from '../../lib/schema.ts';
import { namedObject, refTo } from '../http/api/endpoint.ts';
import { dependantKinds } from './model.ts';

const Dependant = namedObject('Dependant', {
  kind: Type.Enum([...dependantKinds]),
  description: Type.String({ description: 'names it, and may name a command that preserves it' }),
});

const listOf = (description: string) => Type.Array(refTo(Dependant), { description });

export const Removal = namedObject('Removal', {
  loses: listOf('the data that has no other copy; unless empty, the removal needs `accept_loss`'),
  stops: listOf('the work and the credentials that stop working'),
  remains: listOf('what is related, but is not removed'),
  loss_id: Type.String({ description: 'identifies the data in `loses`' }),
});

/** The input fields of every endpoint whose removal can lose data. */
export const lossFields = optional({
  accept_loss: Type.Boolean({
    description: 'required if data that has no other copy would be lost',
  }),
  loss_id: Type.String({
    maxLength: 64,
    description: '`accept_loss` applies only if the preview still has this `loss_id`',
  }),
});
