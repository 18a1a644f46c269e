//! Simulated weather sensors. Pure: a reading depends only on its device and its time.

use std::f64::consts::TAU;

use meridian_types::SeriesKey;

const DEVICES_PER_CITY: usize = 10;
const HOUR_SECONDS: i64 = 3_600;
/// Local solar time of the day's highest temperature.
const WARMEST_HOUR: f64 = 15.0;
/// Percentage points by which relative humidity falls as the air warms by one degree.
const HUMIDITY_PER_DEGREE: f64 = 2.2;

const CITIES: [City; 10] = [
    City { name: "berlin", longitude: 13.0, temperature: 10.0, amplitude: 4.0, humidity: 70.0 },
    City { name: "cairo", longitude: 31.0, temperature: 25.0, amplitude: 6.5, humidity: 38.0 },
    City { name: "denver", longitude: -105.0, temperature: 11.0, amplitude: 7.5, humidity: 44.0 },
    City { name: "lima", longitude: -77.0, temperature: 20.0, amplitude: 2.5, humidity: 77.0 },
    City { name: "nairobi", longitude: 37.0, temperature: 19.0, amplitude: 6.0, humidity: 58.0 },
    City { name: "oslo", longitude: 11.0, temperature: 4.0, amplitude: 3.0, humidity: 74.0 },
    City { name: "seoul", longitude: 127.0, temperature: 13.0, amplitude: 4.5, humidity: 61.0 },
    City { name: "singapore", longitude: 104.0, temperature: 28.0, amplitude: 2.5, humidity: 80.0 },
    City { name: "sydney", longitude: 151.0, temperature: 18.0, amplitude: 4.0, humidity: 64.0 },
    City { name: "toronto", longitude: -79.0, temperature: 7.0, amplitude: 4.0, humidity: 67.0 },
];

/// A city and its climate.
#[derive(Debug)]
struct City {
    name: &'static str,
    /// Degrees east.
    longitude: f64,
    /// Mean temperature in degrees Celsius.
    temperature: f64,
    /// Degrees by which the afternoon is warmer than the mean.
    amplitude: f64,
    /// Mean relative humidity in percent.
    humidity: f64,
}

/// The values of one row.
#[derive(Clone, Copy, Debug)]
pub(super) struct SensorReading {
    /// Degrees Celsius, in hundredths.
    pub(super) temperature: f64,
    /// Relative humidity in percent, in tenths.
    pub(super) humidity: f64,
}

/// A sensor, by its number.
#[derive(Clone, Copy, Debug)]
pub(super) struct Device(usize);

impl Device {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        (0..CITIES.len() * DEVICES_PER_CITY).map(Self)
    }

    pub(super) fn tags(self) -> SeriesKey {
        let name = format!("sensor-{:03}", self.0 + 1);
        SeriesKey::from_tags(&mut [("city", self.city().name), ("device", &name)]).expect("two short tags")
    }

    /// Returns the reading at a Unix time.
    pub(super) fn read(self, second: i64) -> SensorReading {
        let city = self.city();
        let solar_hour = second as f64 / HOUR_SECONDS as f64 + city.longitude / 15.0;
        let daily = city.amplitude * (TAU * (solar_hour - WARMEST_HOUR) / 24.0).cos();
        let warming = daily + self.deviation(Noise(1), second);
        let humidity = city.humidity - HUMIDITY_PER_DEGREE * warming + 1.5 * self.deviation(Noise(2), second);
        SensorReading {
            temperature: round(city.temperature + warming, 100.0),
            humidity: round(humidity.clamp(0.0, 100.0), 10.0),
        }
    }

    fn city(self) -> &'static City {
        &CITIES[self.0 / DEVICES_PER_CITY]
    }

    /// Returns a deviation from the climate: the weather of the city, and the offset, drift and jitter of the device.
    fn deviation(self, noise: Noise, second: i64) -> f64 {
        let city = noise.child((self.0 / DEVICES_PER_CITY) as i64);
        let device = city.child(self.0 as i64);
        let fronts = 2.0 * city.smooth(second, 9 * HOUR_SECONDS);
        let clouds = 0.6 * city.smooth(second, 2_300) + 0.2 * city.smooth(second, 410);
        fronts + clouds + 0.9 * device.value() + 0.15 * device.smooth(second, 170) + 0.03 * device.child(second).value()
    }
}

/// Rounds to a sensor's resolution. Adding zero turns -0 into 0.
fn round(value: f64, steps_per_unit: f64) -> f64 {
    (value * steps_per_unit).round() / steps_per_unit + 0.0
}

/// Seed of value noise. Unlike a random generator, it can be read at any time without the times before.
#[derive(Clone, Copy, Debug)]
struct Noise(u64);

impl Noise {
    /// Derives an independent seed, by multiplicative hashing.
    fn child(self, index: i64) -> Self {
        const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
        let mixed = (self.0.rotate_left(32) ^ index.cast_unsigned()).wrapping_mul(GOLDEN_RATIO);
        Self((mixed ^ (mixed >> 29)).wrapping_mul(GOLDEN_RATIO))
    }

    /// Returns a number from -1 to 1.
    fn value(self) -> f64 {
        self.0.cast_signed() as f64 / i64::MAX as f64
    }

    /// Samples a curve that eases from one random value to the next in each period.
    fn smooth(self, second: i64, period_seconds: i64) -> f64 {
        let curve = self.child(period_seconds);
        let period = second.div_euclid(period_seconds);
        let from = curve.child(period).value();
        let to = curve.child(period + 1).value();
        let part = second.rem_euclid(period_seconds) as f64 / period_seconds as f64;
        from + (to - from) * part * part * (3.0 - 2.0 * part)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIDNIGHT: i64 = 20_000 * 24 * HOUR_SECONDS;

    #[test]
    fn readings_are_plausible_smooth_and_rounded() {
        for device in Device::all() {
            for second in (MIDNIGHT..).step_by(2_300).take(100) {
                let SensorReading { temperature, humidity } = device.read(second);
                assert!((-5.0..40.0).contains(&temperature) && (5.0..=100.0).contains(&humidity));
                assert!((temperature - device.read(second - 1).temperature).abs() < 0.1);
                assert!(temperature.to_string().len() <= 5 && humidity.to_string().len() <= 4);
            }
        }
    }

    #[test]
    fn the_local_afternoon_is_warmer_and_drier_than_the_night() {
        for (city, hour_utc) in [("cairo", 13), ("denver", 22)] {
            let device = Device::all().find(|device| device.city().name == city).unwrap();
            let [day, night] = [hour_utc, hour_utc + 12].map(|hour| device.read(MIDNIGHT + hour * HOUR_SECONDS));
            assert!(day.temperature > night.temperature + 5.0 && day.humidity < night.humidity, "{day:?} {night:?}");
        }
    }
}
