import { nullable, Texts, Time, Type, type Wire } from '../../lib/schema.ts';
import { Id, named, namedObject, refTo, verb, verbsOf } from '../../platform/http/api/endpoint.ts';
import { nodeRoles } from '../identity/model/node-record.ts';
import { LocalRole, localRoleField } from '../nodes/api.ts';
import { JoinAnswer, JoinOffer, JoinProgress } from './model/join-messages.ts';

export const JoinCode = namedObject('JoinCode', {
  id: Type.String({ description: 'by which it is ended; not secret' }),
  code: Type.String(),
  expires_at: Time,
  command: Type.String({ description: 'what to type on the machine that joins' }),
  install_command: Type.String({
    description: 'the same for one without Muster: a line for its shell, which installs it first',
  }),
  local_role: LocalRole,
});
export type JoinCodeView = Wire<typeof JoinCode>;

/** A join code that still lets a machine in. The code itself was shown once. */
export const OpenJoinCode = namedObject('OpenJoinCode', {
  id: Type.String(),
  created_at: Time,
  expires_at: Time,
  roles: Texts,
  local_role: LocalRole,
});
export type OpenJoinCodeView = Wire<typeof OpenJoinCode>;

export const JoinRequest = namedObject('JoinRequest', {
  id: Type.String(),
  name: Type.String(),
  address: Type.String(),
  digits: nullable(Type.String({ description: 'the six digits that both sides show' })),
  requested_at: Time,
  expires_at: Time,
  state: Type.String(),
});
export type JoinRequestView = Wire<typeof JoinRequest>;

/** What a machine is answered that is no member yet: see `core/trust/join-messages.ts`. */
export const JoinAnswerSchema = named('JoinAnswer', JoinAnswer);
export const JoinOfferSchema = named('JoinOffer', JoinOffer);
export const JoinProgressSchema = named('JoinProgress', JoinProgress);

/** What members do about machines that join. What those call themselves is written by hand. */
export const joining = verbsOf('nodes', {
  invite: verb({
    at: 'POST /join/codes',
    does: 'Make a join code',
    more: 'It lets one machine in.',
    needs: 'admin',
    takes: {
      ttl_ms: Type.Optional(Type.Integer({ minimum: 1000, description: 'default 10 minutes' })),
      roles: Type.Optional(
        Type.Array(Type.Enum([...nodeRoles]), { minItems: 1, uniqueItems: true }),
      ),
      local_role: Type.Optional(localRoleField),
    },
    gives: refTo(JoinCode),
    creates: true,
    audit: () => ({ action: 'join_code.create', subject: 'join code' }),
  }),
  invitations: verb({
    at: 'GET /join/codes',
    does: 'List join codes that still let a machine in',
    needs: 'admin',
    gives: Type.Array(refTo(OpenJoinCode)),
  }),
  endInvitation: verb({
    at: 'DELETE /join/codes/:id',
    does: 'End a join code',
    more: 'Nobody joins with it any more.',
    needs: 'admin',
    takes: { id: Id },
    gives: refTo(OpenJoinCode),
    audit: ({ id }) => ({ action: 'join_code.end', subject: id }),
  }),
  requests: verb({
    at: 'GET /nodes/requests',
    does: 'List machines that ask to join',
    needs: 'admin',
    gives: Type.Array(refTo(JoinRequest)),
  }),
  approve: verb({
    at: 'POST /nodes/requests/:id/approve',
    does: 'Let a machine in that asks to join',
    needs: 'admin',
    takes: {
      id: Id,
      local_role: Type.Optional(localRoleField),
      digits: Type.Optional(
        Type.String({ pattern: '^[0-9]{6}$', description: 'as the machine that joins shows them' }),
      ),
    },
    gives: refTo(JoinRequest),
    audit: ({ id, local_role: role = 'submitter' }) => ({
      action: 'node.approve',
      subject: id,
      details: `people there: ${role}`,
    }),
  }),
  deny: verb({
    at: 'POST /nodes/requests/:id/deny',
    does: 'Turn away a machine that asks to join',
    needs: 'admin',
    takes: { id: Id },
    gives: refTo(JoinRequest),
    audit: ({ id }) => ({ action: 'node.deny', subject: id }),
  }),
});
