import { RawClient } from './raw-client.ts';
import { transcribe } from './transcript.ts';

/**
 * Runs a command script and returns the raw keyspace notifications that it triggers. `classes` is
 * the value for notify-keyspace-events.
 */
export async function captureKeyEvents(
  port: number,
  script: string,
  classes = 'KEA',
): Promise<string[]> {
  const listener = await RawClient.connect(port, { undecoded: true });
  const control = await RawClient.connect(port);
  try {
    await control.command('CONFIG', 'SET', 'notify-keyspace-events', classes);
    listener.send('PSUBSCRIBE __key* end\r\n');
    await listener.receiveUntil(':2\r\n');
    await transcribe(port, 2, script);
    await control.command('PUBLISH', 'end', '');
    const received = await listener.receiveUntil('$3\r\nend\r\n$3\r\nend\r\n');
    return received.toString('latin1').split('*4\r\n');
  } finally {
    await control.command('CONFIG', 'SET', 'notify-keyspace-events', '');
    await control.close();
    await listener.close();
  }
}
