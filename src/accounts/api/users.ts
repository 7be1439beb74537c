import { limits } from '../../lib/limits.ts';
import { Count, nullable, optional, Time, Type, type Wire } from '../../lib/schema.ts';
import { namedObject, refTo, verb, verbsOf } from '../../platform/http/api/endpoint.ts';
import { accountWeights, userNamePattern } from '../model/roles.ts';
import { Role } from './keys.ts';

export const User = namedObject('User', {
  name: Type.String(),
  role: Role,
  created_at: Time,
  password_changed_at: Time,
  disabled: Type.Boolean({ description: 'kept, but it opens nothing: no sign-in, no keys' }),
  weight: Type.Number({
    description: 'one of 2 is due twice as much of the cluster as one of 1',
  }),
  max_running: nullable({
    ...Count,
    description: 'so many of its tasks run at once; null: as many as fit',
  }),
  sessions: { ...Count, description: 'browsers that are signed in' },
});
export type UserView = Wire<typeof User>;

const name = Type.String({ maxLength: 64 });
/** Its length in characters is checked with the rest; this bounds the work. */
const Password = Type.String({
  maxLength: 4 * limits.passwordLengthMax,
  description: `${limits.passwordLengthMin} to ${limits.passwordLengthMax} characters`,
});

export const users = verbsOf('users', {
  list: verb({
    at: 'GET /users',
    does: 'List the accounts of people',
    needs: 'admin',
    gives: Type.Array(refTo(User)),
  }),
  create: verb({
    at: 'POST /users',
    does: 'Make an account',
    needs: 'admin',
    takes: {
      name: Type.String({
        pattern: userNamePattern,
        description: 'stands in the audit log and as the owner of tasks',
      }),
      role: Role,
      password: Password,
    },
    gives: refTo(User),
    creates: true,
    audit: ({ name: subject, role }) => ({
      action: 'user.create',
      subject,
      details: `role ${role}`,
    }),
  }),
  setRole: verb({
    at: 'POST /users/:name/role',
    does: 'Change what a user may do',
    more: 'At their next call.',
    needs: 'admin',
    takes: { name, role: Role },
    gives: refTo(User),
    audit: ({ name: subject, role }) => ({ action: 'user.role', subject, details: `role ${role}` }),
  }),
  setPassword: verb({
    at: 'POST /users/:name/password',
    does: 'Set a new password',
    more: 'Who sets their own says the current one. Other sessions end.',
    needs: 'admin or oneself',
    takes: {
      name,
      password: Password,
      current_password: Type.Optional({
        ...Password,
        description: 'what it is now: needed of those who change their own',
      }),
    },
    gives: refTo(User),
    audit: ({ name: subject }) => ({ action: 'user.password', subject }),
  }),
  setDisabled: verb({
    at: 'POST /users/:name/disabled',
    does: 'Disable an account, or enable it again',
    more: 'Disabling ends its sessions and sign-in links; its API keys do not work until it is enabled.',
    needs: 'admin',
    takes: { name, disabled: Type.Boolean() },
    gives: refTo(User),
    audit: ({ name: subject, disabled }) => ({
      action: disabled ? 'user.disable' : 'user.enable',
      subject,
    }),
  }),
  setLimits: verb({
    at: 'POST /users/:name/limits',
    does: 'Set how much of the cluster an account is due',
    more: 'What runs goes on; what is not named stays as it is.',
    needs: 'admin',
    takes: {
      name,
      ...optional({
        weight: Type.Number({
          minimum: accountWeights.min,
          maximum: accountWeights.max,
          description:
            'one of 2 is due twice as much as one of 1, when there is not enough for all',
        }),
        max_running: nullable(
          Type.Integer({
            minimum: 1,
            maximum: limits.activeTasksMax,
            description: 'so many of its tasks run at once; null: as many as fit',
          }),
        ),
      }),
    },
    gives: refTo(User),
    audit: ({ name: subject, weight, max_running: maxRunning }) => ({
      action: 'user.limits',
      subject,
      details: [
        ...(weight === undefined ? [] : [`weight ${weight}`]),
        ...(maxRunning === undefined ? [] : [`max running ${maxRunning ?? 'all'}`]),
      ].join(', '),
    }),
  }),
  remove: verb({
    at: 'DELETE /users/:name',
    does: 'Remove an account',
    more: 'Its sessions, sign-in links and API keys end; its tasks go on.',
    needs: 'admin',
    takes: { name },
    gives: refTo(User),
    audit: ({ name: subject }) => ({ action: 'user.remove', subject }),
  }),
});
