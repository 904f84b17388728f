import { RawClient } from './raw-client.ts';
import { transcribe } from './transcript.ts';

/**
 * Runs a command script and returns the raw keyspace notifications that it triggers. `classes` is
 * the value for notify-keyspace-events.
 */
export async function keyEventsOf(
  port: number,
  dialogue: string,
  classes = 'KEA',
): Promise<string[]> {
  const listener = await RawClient.connect(port, { undecoded: true });
  const speaker = await RawClient.connect(port);
  try {
    await speaker.command('CONFIG', 'SET', 'notify-keyspace-events', classes);
    listener.send('PSUBSCRIBE __key* end\r\n');
    await listener.receiveUntil(':2\r\n');
    await transcribe(port, 2, dialogue);
    await speaker.command('PUBLISH', 'end', '');
    const told = await listener.receiveUntil('$3\r\nend\r\n$3\r\nend\r\n');
    return told.toString('latin1').split('*4\r\n');
  } finally {
    await speaker.command('CONFIG', 'SET', 'notify-keyspace-events', '');
    await speaker.close();
    await listener.close();
  }
}
