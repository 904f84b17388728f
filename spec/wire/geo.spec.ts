/** Compares every geo command with redis-server, including errors and boundary values. */
import * as fc from 'fast-check';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { arbitraryCommand } from './random-commands.ts';

const { raw } = String;

const sicily = 'GEOADD g 13.361389 38.115556 Palermo 15.087269 37.502669 Catania 12.5 38 Trapani';

const scenarios = {
  'GEOSEARCH at the longitude and latitude limits': raw`
    GEOADD a 0 0 x -113 -0.001 y -180 0 w 180 0 e 180 85.05112878 ne
    GEOSEARCH a FROMLONLAT 180 0 BYBOX 15000 1 km WITHDIST
    GEOSEARCH a FROMLONLAT 180 -19 BYRADIUS 15000 km WITHDIST
    GEOSEARCH a FROMLONLAT 0 85.05112878 BYRADIUS 15000 km WITHDIST
    GEOSEARCH a FROMLONLAT -180 0 BYRADIUS 100 km WITHDIST
    GEOPOS a w e ne`,
  'scores that are not valid geohashes': raw`
    ZADD a -5 a 1e20 b inf c -inf d 1.8e19 e 9007199254740993 f 0 g 9.3e18 h -1e19 i 0.5 j -0.5 k
    GEOPOS a a b c d e f g h i j k
    GEOHASH a a b c d e f g h i j k
    GEODIST a a b`,
  'GEOADD, GEOPOS, GEOHASH and GEODIST': raw`
    ${sicily}
    GEOADD g CH CH CH
    GEOADD g 13.361389 38.115556 Palermo
    GEOADD g CH 13.4 38.1 Palermo 1 1 new
    GEOADD g NX 1 1 Palermo 2 2 newer
    GEOADD g XX CH 1 1 Palermo 2 2 none
    ZRANGE g 0 -1 WITHSCORES
    GEOPOS g Palermo none Catania
    GEOPOS g
    GEOPOS missing Palermo
    GEOHASH g Palermo none Catania
    GEOHASH g
    GEOHASH missing Palermo
    GEODIST g Palermo Catania
    GEODIST g Palermo Catania KM
    GEODIST g Palermo Catania mi
    GEODIST g Palermo Catania ft
    GEODIST g Palermo Catania foo
    GEODIST g Palermo Catania m m
    GEODIST g Palermo Palermo
    GEODIST g Palermo none
    GEODIST missing a b
    GEODIST missing a b foo
    GEODIST g Palermo
    GEOADD e 180 85.05112878 ne -180 -85.05112878 sw 0 0 zero -0.000001 0 west 180 0 east
    ZRANGE e 0 -1 WITHSCORES
    GEOPOS e ne sw zero west east
    GEOHASH e ne sw zero west east
    GEODIST e ne sw`,
  'GEOADD with invalid arguments': raw`
    GEOADD g 200 10 x
    GEOADD g 10 86 x
    GEOADD g x 10 x
    GEOADD g 10 x x
    GEOADD g inf 10 x
    GEOADD g NX XX 1 1 x
    GEOADD g 1 1
    GEOADD g 1 1 x 1
    GEOADD g NX 1 1
    GEOADD g GT 1 1 x
    GEOADD g 1 1 x 200 1 y
    EXISTS g
    SET s v
    GEOADD s 1 1 x
    GEOADD s 200 1 x
    GEOPOS s x
    GEOHASH s x
    GEODIST s x y
    GEODIST s x y foo
    GEORADIUS s x 1 1 m
    GEOSEARCH s FROMLONLAT x 1 BYRADIUS 1 m`,
  'GEORADIUS and GEORADIUSBYMEMBER': raw`
    ${sicily}
    GEORADIUS g 15 37 200 km
    GEORADIUS g 15 37 200 km WITHDIST WITHCOORD WITHHASH
    GEORADIUS g 15 37 200 km WITHCOORD DESC
    GEORADIUS g 15 37 200 km ASC COUNT 1
    GEORADIUS g 15 37 500 km COUNT 2 WITHDIST
    GEORADIUS g 15 37 500 km COUNT 2 ANY
    GEORADIUS g 15 37 500 km ANY
    GEORADIUS g 15 37 0 km
    GEORADIUS g 15 37 -1 km
    GEORADIUS g 15 37 x km
    GEORADIUS g 15 37 1 foo
    GEORADIUS g x 37 1 km
    GEORADIUS g 15 99 1 km
    GEORADIUS g 15 37 1 km FOO
    GEORADIUS g 15 37 1 km COUNT
    GEORADIUS g 15 37 1 km COUNT 0
    GEORADIUS g 15 37 1 km COUNT x
    GEORADIUS g 15 37 1 km STORE
    GEORADIUS g 15 37 1 km STORE d WITHDIST
    GEORADIUS missing 15 37 1 km
    GEORADIUS missing 15 37 x km
    GEORADIUS g 15 37 500 km STORE d
    ZRANGE d 0 -1 WITHSCORES
    GEORADIUS g 15 37 500 km COUNT 1 STOREDIST d
    ZRANGE d 0 -1
    GEORADIUS g 15 37 1 km STORE d
    EXISTS d
    GEORADIUS_RO g 15 37 200 km WITHDIST
    GEORADIUS_RO g 15 37 200 km STORE d
    GEORADIUSBYMEMBER g Palermo 100 km
    GEORADIUSBYMEMBER g Palermo 200 mi WITHDIST DESC
    GEORADIUSBYMEMBER g none 100 km
    GEORADIUSBYMEMBER g Palermo x km
    GEORADIUSBYMEMBER missing Palermo x km
    GEORADIUSBYMEMBER missing Palermo 1 km FOO
    GEORADIUSBYMEMBER missing Palermo 1 km STORE g
    EXISTS g
    GEORADIUSBYMEMBER_RO missing Palermo 1 km`,
  'GEOSEARCH and GEOSEARCHSTORE': raw`
    ${sicily}
    GEOSEARCH g FROMLONLAT 15 37 BYRADIUS 200 km ASC
    GEOSEARCH g FROMLONLAT 15 37 BYBOX 400 400 km ASC WITHCOORD WITHDIST
    GEOSEARCH g FROMMEMBER Palermo BYBOX 300 10 km DESC WITHHASH
    GEOSEARCH g FROMMEMBER Palermo BYRADIUS 1 km COUNT 1 ANY
    GEOSEARCH g FROMMEMBER none BYRADIUS 1 km
    GEOSEARCH g FROMLONLAT 15 37 FROMMEMBER Palermo BYRADIUS 1 km
    GEOSEARCH g FROMMEMBER Palermo FROMLONLAT 15 37 BYRADIUS 1 km
    GEOSEARCH g FROMLONLAT 15 37 BYRADIUS 1 km BYBOX 1 1 km
    GEOSEARCH g FROMLONLAT 15 37 BYBOX 1 1 km BYRADIUS 1 km
    GEOSEARCH g FROMLONLAT 15 37 ASC DESC
    GEOSEARCH g BYRADIUS 1 km ASC DESC
    GEOSEARCH g FROMLONLAT 15 37 BYRADIUS 1 km ANY
    GEOSEARCH g FROMLONLAT 15 37 BYRADIUS 1 km STORE d
    GEOSEARCH g FROMLONLAT 15 37 BYRADIUS 1 km STOREDIST
    GEOSEARCH g FROMLONLAT 15 37 BYBOX -1 1 km
    GEOSEARCH g FROMLONLAT 15 37 BYBOX x 1 km
    GEOSEARCH g FROMLONLAT 15 37 BYBOX 1 x km
    GEOSEARCH g FROMLONLAT 15 37 BYBOX 1 1 foo
    GEOSEARCH missing FROMMEMBER x BYRADIUS 1 km
    GEOSEARCH missing FROMMEMBER x BYRADIUS 1 foo
    GEOSEARCH missing FROMMEMBER x ASC ASC ASC
    GEOSEARCHSTORE d g FROMLONLAT 15 37 BYRADIUS 500 km
    ZRANGE d 0 -1 WITHSCORES
    GEOSEARCHSTORE d g FROMLONLAT 15 37 BYRADIUS 500 km COUNT 1 STOREDIST
    ZRANGE d 0 -1
    GEOSEARCHSTORE d g FROMLONLAT 15 37 BYRADIUS 500 km WITHDIST
    GEOSEARCHSTORE d g FROMLONLAT 15 37 BYRADIUS 1 km
    EXISTS d
    GEOSEARCHSTORE g missing FROMLONLAT 15 37 BYRADIUS 1 km
    EXISTS g`,
  'searches across the antimeridian, near the poles and around the globe': raw`
    GEOADD g 179.9 10 east -179.9 10 west 0 85 north 0 -85 south 0 0 zero 90 45 far 180 0 line
    GEORADIUS g 179.95 10 100 km
    GEORADIUS g -179.95 10 100 km
    GEORADIUS g 180 0 100 km
    GEORADIUS g 0 84.9 100 km
    GEORADIUS g 10 84.9 1000 km
    GEORADIUS g 0 0 5000 km
    GEORADIUS g 0 0 10000 km
    GEORADIUS g 0 0 20100 km
    GEORADIUS g 90 45 30000 km
    GEORADIUS g 90 45 inf km
    GEOSEARCH g FROMLONLAT 0 0 BYBOX inf inf km
    GEOSEARCH g FROMLONLAT 0 0 BYBOX 40000 20000 km
    GEOSEARCH g FROMLONLAT 90 45 BYBOX 20000 1000 km`,
  'geo commands in transactions and scripts': raw`
    MULTI
    ${sicily}
    GEORADIUS g 15 37 200 km STORE d
    ZCARD d
    EXEC
    EVAL "return redis.call('GEOPOS', KEYS[1], 'Palermo')" 1 g
    EVAL "redis.setresp(3); return redis.call('GEOPOS', KEYS[1], 'Palermo')" 1 g
    EVAL "return redis.call('GEODIST', KEYS[1], 'Palermo', 'Catania')" 1 g`,
};

const degrees = (most: number) =>
  fc.oneof(
    fc.integer({ min: -most, max: most }).map(String),
    fc.integer({ min: -1000, max: 1000 }).map((thousandths) => String(thousandths / 1000)),
  );
const position = fc.tuple(degrees(180), degrees(85)).map((pair) => pair.join(' '));
const member = fc.nat(40).map(String);
const kilometres = fc.constantFrom('1', '10', '50', '111', '500', '2000', '7000', '15000');
const options = fc.constantFrom('', 'WITHCOORD', 'WITHHASH', 'WITHDIST', 'COUNT 3 ANY');

/** Unsorted results are comparable, because both servers visit geohash cells in the same order. */
const random = fc.array(
  fc.oneof(
    {
      arbitrary: arbitraryCommand([
        'GEOADD g',
        position,
        member,
        position,
        member,
        position,
        member,
      ]),
      weight: 6,
    },
    arbitraryCommand(['GEORADIUS g', position, kilometres, 'km', options]),
    arbitraryCommand(['GEORADIUSBYMEMBER g', member, kilometres, 'km', options]),
    arbitraryCommand([
      'GEOSEARCH g FROMLONLAT',
      position,
      'BYBOX',
      kilometres,
      kilometres,
      'km',
      options,
    ]),
    arbitraryCommand(['GEOPOS g', member, member]),
    arbitraryCommand(['GEOHASH g', member]),
    arbitraryCommand(['GEODIST g', member, member, 'km']),
  ),
  { minLength: 1, maxLength: 60, size: 'max' },
);

compareWithRedis('Positions', { scenarios, random });
