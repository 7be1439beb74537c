/** Signs in with an invitation, and offers to set a first password. */
import { hostname } from 'node:os';
import { connect, redeemInvitation } from '../../client/connect.ts';
import { findLocalNode } from '../../client/local-node.ts';
import { readLogins, saveLogin, writeLogins } from '../../client/logins.ts';
import { decodeJoinCode } from '../../domain/cluster/join-code-text.ts';
import { errorText, MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { canPrompt, promptLine, readNewPassword } from '../prompt.ts';
import { noteSignedIn } from './signed-in-note.ts';

export async function loginByInvitation(cli: Cli, text: string): Promise<void> {
  const code = decodeJoinCode(text);
  if (!code.ok) {
    throw new MusterError('INVALID_ARGUMENT', code.problem, {
      suggestion:
        'paste the whole line of the invitation, also if Muster is installed; or set MUSTER_JOIN to the code from `muster users invite NAME --quiet`',
    });
  }
  // Fail before the invitation is used for a login that could not be saved.
  writeLogins(cli.env, readLogins(cli.env));
  const node = findLocalNode(cli.env, process.getuid?.());
  const { login, server } = await redeemInvitation(code.value, hostname(), node);
  const cluster = saveLogin(cli.env, login, { server });
  await noteSignedIn(cli, cluster, `${login.user} (${login.role})`);
  if (login.has_password || !canPrompt(cli)) return;
  const later = `to set a password later: muster users passwd ${printable(login.user)}`;
  if (!/^y(es)?$/i.test(await promptLine('Set a password, to sign in on other devices? [y/N] ')))
    return await cli.note(later);
  const client = await connect({ server, apiKey: login.key });
  try {
    const password = await readNewPassword(cli);
    await client.request('POST /users/:name/password', { name: login.user, password });
    await cli.note('the password is set');
  } catch (error) {
    await cli.note(`${printable(errorText(error))}; you are signed in; ${later}`);
  } finally {
    await client.close();
  }
}
