/**
 * The `__accounts` subprocess. It calls Linux-PAM through FFI to check one password, then exits.
 */
import { CString, dlopen, JSCallback, type Pointer, read, toArrayBuffer } from 'bun:ffi';
import { type ProtocolOf, serveParent } from '../../../lib/rpc/subprocess.ts';
import { openCLibrary } from '../../../lib/system/libc.ts';
import { type PamRequest, type PamResponse, pamCodes } from './protocol.ts';

/** Message styles and item types from security/_pam_types.h. */
const promptHidden = 1;
const promptShown = 2;
const itemUser = 2;
const itemRemoteHost = 4;
/** PAM_DISALLOW_NULL_AUTHTOK. Under `nullok`, an account without a password would accept any password. */
const disallowEmptyPassword = 1;
/** PAM's own limit on the messages in one conversation call (PAM_MAX_NUM_MSG). */
const messagesMax = 32;
/** Size of a `pam_response`: a pointer and an int, aligned. */
const responseBytes = 16;
const pointerBytes = 8;
/** PR_SET_PDEATHSIG and PR_SET_DUMPABLE; see prctl(2). */
const setParentDeathSignal = 1;
const setDumpable = 4;
const sigkill = 9;

type Account = NonNullable<PamRequest['account']>;
type Checked = Extract<PamResponse, { kind: 'checked' }>;
type Libraries = ReturnType<typeof openLibraries>;

/**
 * Authenticates the account with PAM and checks that the account can be used. This blocks, and a
 * PAM module can crash or hang, so it must run only in the helper process.
 */
function runPamRequest(request: PamRequest): PamResponse {
  let libraries: Libraries;
  try {
    libraries = openLibraries();
  } catch (error) {
    const problem = error instanceof Error ? error.message : String(error);
    return { kind: 'unusable', problem: `the library libpam.so.0 cannot be used: ${problem}` };
  }
  hardenProcess(libraries);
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
  // PAM frees the responses, so they must be allocated by the C library.
  const libc = openCLibrary({
    calloc: { args: ['u64', 'u64'], returns: 'ptr' },
    strdup: { args: ['ptr'], returns: 'ptr' },
    prctl: { args: ['int', 'u64'], returns: 'int' },
  });
  return { pam, libc };
}

/**
 * Disables core dumps and same-user debuggers, which could expose the password, and makes the
 * kernel kill this process when the daemon exits, in case a module hangs.
 */
function hardenProcess({ libc }: Libraries): void {
  libc.prctl(setDumpable, 0);
  libc.prctl(setParentDeathSignal, sigkill);
}

/** Encodes a NUL-terminated C string. */
function cString(text: string): Buffer {
  return Buffer.from(`${text}\0`);
}

function check(
  libraries: Libraries,
  { service, serviceDirectory, remoteHost }: PamRequest,
  account: Account,
): PamResponse {
  const { pam } = libraries;
  const conversationCallback = new JSCallback(conversation(libraries, account.password), {
    args: ['int', 'ptr', 'ptr', 'ptr'],
    returns: 'int',
  });
  // struct pam_conv: the callback and its application data. PAM copies the struct.
  const pamConv = BigUint64Array.of(BigInt(conversationCallback.ptr ?? 0), 0n);
  const slot = new BigUint64Array(1);
  const directory = serviceDirectory === null ? null : cString(serviceDirectory);
  const names = [cString(service), cString(account.name)] as const;
  const code = pam.pam_start_confdir(...names, pamConv, directory, slot);
  const handle = pointerIn(slot);
  if (code !== pamCodes.success || handle === null) {
    return { kind: 'checked', step: 'start', code, text: errorText(libraries, handle, code) };
  }
  pam.pam_set_item(handle, itemRemoteHost, cString(remoteHost));
  const outcome = signIn(libraries, handle, account.name);
  const text = errorText(libraries, handle, outcome.code);
  pam.pam_end(handle, outcome.code);
  return { kind: 'checked', ...outcome, text };
}

/** Reads the pointer that a C function wrote to an output parameter. */
function pointerIn(slot: BigUint64Array): Pointer | null {
  const address = Number(slot[0] ?? 0n);
  // Bun's Pointer type is a branded number.
  return address === 0 ? null : (address as Pointer);
}

function errorText({ pam }: Libraries, handle: Pointer | null, code: number): string {
  const text = pam.pam_strerror(handle, code);
  return text === null ? `code ${code}` : String(new CString(text));
}

function signIn({ pam }: Libraries, handle: Pointer, name: string): Pick<Checked, 'step' | 'code'> {
  const code = pam.pam_authenticate(handle, disallowEmptyPassword);
  if (code !== pamCodes.success) return { step: 'authenticate', code };
  // A PAM module may map the name to a different account. Treat that as an unknown user.
  const slot = new BigUint64Array(1);
  pam.pam_get_item(handle, itemUser, slot);
  const user = pointerIn(slot);
  if (user === null || String(new CString(user)) !== name) {
    return { step: 'authenticate', code: pamCodes.userUnknown };
  }
  return { step: 'account', code: pam.pam_acct_mgmt(handle, disallowEmptyPassword) };
}

/**
 * Returns a PAM conversation function that answers the first hidden prompt with the password. Any
 * other prompt fails the conversation.
 */
function conversation({ libc }: Libraries, password: string) {
  let isPasswordSent = false;
  return (count: number, messages: Pointer, responses: Pointer): number => {
    if (count < 1 || count > messagesMax) return pamCodes.sessionFailed;
    const block = libc.calloc(count, responseBytes);
    if (block === null) return pamCodes.sessionFailed;
    // struct pam_response is a pointer and an int. Only the pointers are set.
    const responseWords = new BigUint64Array(toArrayBuffer(block, 0, count * responseBytes));
    for (let index = 0; index < count; index++) {
      // Linux-PAM passes an array of pointers to messages. The style is a message's first field.
      const message = read.ptr(messages, index * pointerBytes) as Pointer;
      const style = read.i32(message, 0);
      if (style === promptShown || (style === promptHidden && isPasswordSent)) {
        return pamCodes.sessionFailed;
      }
      if (style !== promptHidden) continue;
      isPasswordSent = true;
      const passwordCopy = libc.strdup(cString(password));
      responseWords[(index * responseBytes) / pointerBytes] = BigInt(passwordCopy ?? 0);
    }
    new BigUint64Array(toArrayBuffer(responses, 0, pointerBytes))[0] = BigInt(block);
    return pamCodes.success;
  };
}

const handlers = { check: runPamRequest };
export type PamProtocol = ProtocolOf<typeof handlers>;

// PAM modules may write to stdout and stderr.
await serveParent(handlers, 'descriptor');
