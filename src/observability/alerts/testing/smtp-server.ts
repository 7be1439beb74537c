/** A minimal SMTP server for tests. */
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import type { TestContext } from 'node:test';

/** An e-mail as the server received it. */
export interface ReceivedMail {
  readonly from: string;
  readonly to: readonly string[];
  /** The header and body, with SMTP dot-stuffing removed. */
  readonly content: string;
  /** The decoded AUTH PLAIN credentials, or null if the client did not authenticate. */
  readonly auth: string | null;
}

export interface TestSmtpServer {
  /** `127.0.0.1:PORT` */
  readonly address: string;
  readonly mails: readonly ReceivedMail[];
  /** Rejects subsequent e-mails with this reply. Null accepts them again. */
  refuse(reply: string | null): void;
}

/** Starts an SMTP server (RFC 5321) on loopback that records the e-mails it receives. */
export async function testSmtpServer(t: TestContext): Promise<TestSmtpServer> {
  const mails: ReceivedMail[] = [];
  const sockets = new Set<Socket>();
  let rejection: string | null = null;
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => {});
    const session = new Session(socket, (mail) => {
      if (rejection !== null) return rejection;
      mails.push(mail);
      return '250 taken';
    });
    socket.setEncoding('utf8').on('data', (text: string) => session.receive(text));
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const address = server.address();
  const port = typeof address === 'object' && address !== null ? address.port : 0;
  return {
    address: `127.0.0.1:${port}`,
    mails,
    refuse: (reply) => {
      rejection = reply;
    },
  };
}

class Session {
  readonly #socket: Socket;
  readonly #onMail: (mail: ReceivedMail) => string;
  #rest = '';
  #data: string[] | null = null;
  #from = '';
  #to: string[] = [];
  #auth: string | null = null;

  constructor(socket: Socket, onMail: (mail: ReceivedMail) => string) {
    this.#socket = socket;
    this.#onMail = onMail;
    this.#reply('220 test ESMTP');
  }

  receive(text: string): void {
    const lines = (this.#rest + text).split('\r\n');
    this.#rest = lines.pop() ?? '';
    for (const line of lines) this.#line(line);
  }

  #line(line: string): void {
    if (this.#data === null) return this.#command(line);
    if (line !== '.') return void this.#data.push(line.replace(/^\./, ''));
    const content = this.#data.join('\n');
    this.#data = null;
    this.#reply(this.#onMail({ from: this.#from, to: this.#to, content, auth: this.#auth }));
  }

  #command(line: string): void {
    const [command = '', rest = ''] = line.split(/[ :](.*)/s);
    switch (command.toUpperCase()) {
      case 'EHLO':
        return this.#reply('250-test\r\n250 AUTH PLAIN');
      case 'AUTH':
        this.#auth = Buffer.from(rest.replace(/^PLAIN /, ''), 'base64').toString();
        return this.#reply('235 welcome');
      case 'MAIL':
        this.#from = addressIn(rest);
        this.#to = [];
        return this.#reply('250 ok');
      case 'RCPT':
        this.#to.push(addressIn(rest));
        return this.#reply('250 ok');
      case 'DATA':
        this.#data = [];
        return this.#reply('354 go on');
      case 'QUIT':
        this.#reply('221 bye');
        return void this.#socket.end();
      default:
        return this.#reply('502 not here');
    }
  }

  #reply(line: string): void {
    this.#socket.write(`${line}\r\n`);
  }
}

function addressIn(text: string): string {
  return /<([^>]*)>/.exec(text)?.[1] ?? '';
}
