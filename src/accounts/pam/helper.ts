import { CString, dlopen, JSCallback, type Pointer, read, toArrayBuffer } from 'bun:ffi';
import { writeSync } from 'node:fs';
import { json } from 'node:stream/consumers';
import { openCLibrary } from '../../lib/system/libc.ts';
import { type PamAnswer, type PamRequest, pamCodes } from './protocol.ts';

/** Kinds of messages of a conversation, and items (security/_pam_types.h). */
const promptHidden = 1;
const promptShown = 2;
const itemUser = 2;
const itemRemoteHost = 4;
/** PAM itself bounds a conversation to as many messages (PAM_MAX_NUM_MSG). */
const messagesMax = 32;
/** Size of a `pam_response`: a pointer and an int, aligned. */
const responseBytes = 16;
const pointerBytes = 8;
/** prctl(2): end with the daemon; no core dump, and no debugger of the same user. */
const setParentDeathSignal = 1;
const setDumpable = 4;
const sigkill = 9;

type Account = NonNullable<PamRequest['account']>;
type Checked = Extract<PamAnswer, { kind: 'checked' }>;
type Libraries = ReturnType<typeof openLibraries>;

/**
 * Asks PAM whether the password is the account's, and whether the account may be used. It blocks, and a
 * module of the host can crash or hang: only a helper process may call it.
 */
export function askPam(request: PamRequest): PamAnswer {
  let libraries: Libraries;
  try {
    libraries = openLibraries();
  } catch (error) {
    const problem = error instanceof Error ? error.message : String(error);
    return { kind: 'unusable', problem: `the library libpam.so.0 cannot be used: ${problem}` };
  }
  hideFromOthers(libraries);
  if (request.account === null) return { kind: 'checked', code: 0, step: 'start', text: '' };
  return check(libraries, request, request.account);
}

function openLibraries() {
  const { symbols: pam } = dlopen('libpam.so.0', {
    pam_start_confdir: { args: ['ptr', 'ptr', 'ptr', 'ptr', 'ptr'], returns: 'int' },
    pam_authenticate: { args: ['ptr', 'int'], returns: 'int' },
    pam_acct_mgmt: { args: ['ptr', 'int'], returns: 'int' },
    pam_set_item: { args: ['ptr', 'int', 'ptr'], returns: 'int' },
    pam_get_item: { args: ['ptr', 'int', 'ptr'], returns: 'int' },
    pam_strerror: { args: ['ptr', 'int'], returns: 'ptr' },
    pam_end: { args: ['ptr', 'int'], returns: 'int' },
  });
  // PAM frees what it is given, so that must come from the C library.
  const libc = openCLibrary({
    calloc: { args: ['u64', 'u64'], returns: 'ptr' },
    strdup: { args: ['ptr'], returns: 'ptr' },
    prctl: { args: ['int', 'u64'], returns: 'int' },
  });
  return { pam, libc };
}

/** A module that crashes would leave the password in a core dump; one that hangs outlives the daemon. */
function hideFromOthers({ libc }: Libraries): void {
  libc.prctl(setDumpable, 0);
  libc.prctl(setParentDeathSignal, sigkill);
}

/** As C wants it. */
function zeroEnded(text: string): Buffer {
  return Buffer.from(`${text}\0`);
}

function check(
  libraries: Libraries,
  { service, serviceDirectory, remoteHost }: PamRequest,
  account: Account,
): PamAnswer {
  const { pam } = libraries;
  const converse = new JSCallback(conversation(libraries, account.password), {
    args: ['int', 'ptr', 'ptr', 'ptr'],
    returns: 'int',
  });
  // struct pam_conv: the function, and data for it. PAM copies it.
  const talk = BigUint64Array.of(BigInt(converse.ptr ?? 0), 0n);
  const slot = new BigUint64Array(1);
  const directory = serviceDirectory === null ? null : zeroEnded(serviceDirectory);
  const names = [zeroEnded(service), zeroEnded(account.name)] as const;
  const code = pam.pam_start_confdir(...names, talk, directory, slot);
  const handle = pointerIn(slot);
  if (code !== pamCodes.success || handle === null) {
    return { kind: 'checked', step: 'start', code, text: meaningOf(libraries, handle, code) };
  }
  pam.pam_set_item(handle, itemRemoteHost, zeroEnded(remoteHost));
  const outcome = signIn(libraries, handle, account.name);
  const text = meaningOf(libraries, handle, outcome.code);
  pam.pam_end(handle, outcome.code);
  return { kind: 'checked', ...outcome, text };
}

/** What a C function has put there. */
function pointerIn(slot: BigUint64Array): Pointer | null {
  const address = Number(slot[0] ?? 0n);
  // Bun marks its addresses, which are plain numbers.
  return address === 0 ? null : (address as Pointer);
}

function meaningOf({ pam }: Libraries, handle: Pointer | null, code: number): string {
  const text = pam.pam_strerror(handle, code);
  return text === null ? `code ${code}` : String(new CString(text));
}

function signIn({ pam }: Libraries, handle: Pointer, name: string): Pick<Checked, 'step' | 'code'> {
  const code = pam.pam_authenticate(handle, 0);
  if (code !== pamCodes.success) return { step: 'authenticate', code };
  // A module may map a name to another: then it is not who was asked for.
  const slot = new BigUint64Array(1);
  pam.pam_get_item(handle, itemUser, slot);
  const user = pointerIn(slot);
  if (user === null || String(new CString(user)) !== name) {
    return { step: 'authenticate', code: pamCodes.userUnknown };
  }
  return { step: 'account', code: pam.pam_acct_mgmt(handle, 0) };
}

/** Answers the first hidden question with the password. Whoever asks for more cannot be satisfied here. */
function conversation({ libc }: Libraries, password: string) {
  let isTold = false;
  return (count: number, messages: Pointer, responses: Pointer): number => {
    if (count < 1 || count > messagesMax) return pamCodes.sessionFailed;
    const block = libc.calloc(count, responseBytes);
    if (block === null) return pamCodes.sessionFailed;
    // struct pam_response: a pointer and an int; only the pointers are set.
    const answers = new BigUint64Array(toArrayBuffer(block, 0, count * responseBytes));
    for (let index = 0; index < count; index++) {
      // Linux-PAM passes an array of pointers to messages, which begin with their style.
      const message = read.ptr(messages, index * pointerBytes) as Pointer;
      const style = read.i32(message, 0);
      if (style === promptShown || (style === promptHidden && isTold)) {
        return pamCodes.sessionFailed;
      }
      if (style !== promptHidden) continue;
      isTold = true;
      const answer = libc.strdup(zeroEnded(password));
      answers[(index * responseBytes) / pointerBytes] = BigInt(answer ?? 0);
    }
    new BigUint64Array(toArrayBuffer(responses, 0, pointerBytes))[0] = BigInt(block);
    return pamCodes.success;
  };
}

/** Where `ask-helper.ts` listens. */
const answers = 3;

// The process that `ask-helper.ts` starts: one question on standard input, one line as the answer.
// The daemon wrote it.
const request = (await json(process.stdin)) as PamRequest;
writeSync(answers, `${JSON.stringify(askPam(request))}\n`);
