import { compareWithRedis } from '../support/beside-redis.ts';
import {
  consumerGroupScenarios,
  randomStreamCommands,
  streamEntryScenarios,
} from './stream-scenarios.ts';

compareWithRedis('Streams', {
  scenarios: { ...streamEntryScenarios, ...consumerGroupScenarios },
  random: randomStreamCommands,
});
