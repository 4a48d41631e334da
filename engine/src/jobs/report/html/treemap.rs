//! Computes the layout of a treemap.

/// A rectangle, in percent of the one that contains it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rect {
    /// Distance from the left.
    pub x: f64,
    /// Distance from the top.
    pub y: f64,
    /// Width.
    pub w: f64,
    /// Height.
    pub h: f64,
}

/// Divides a rectangle, which is `aspect` times as wide as it is high, into one rectangle for each
/// of `weights`. The areas are proportional to the weights, and the shapes are as square as
/// possible. The greatest weight must come first.
///
/// The algorithm is from "Squarified Treemaps" by Bruls, Huizing and van Wijk. It starts a new row
/// if another rectangle would make the shapes in the current one worse.
pub fn squarified(weights: &[u64], aspect: f64) -> Vec<Rect> {
    let total: f64 = weights.iter().map(|weight| *weight as f64).sum();
    let mut rects = Vec::with_capacity(weights.len());
    if total <= 0.0 {
        return vec![Rect { x: 0.0, y: 0.0, w: 0.0, h: 0.0 }; weights.len()];
    }

    let (width, height) = (aspect, 1.0);
    let scale = width * height / total;
    let areas: Vec<f64> = weights.iter().map(|weight| *weight as f64 * scale).collect();
    let mut free = Rect { x: 0.0, y: 0.0, w: width, h: height };
    let mut rest = areas.as_slice();
    while !rest.is_empty() {
        // The next row runs along the shorter side of the free space.
        let side = free.w.min(free.h);
        let mut row_len = 1;
        while row_len < rest.len()
            && worst_aspect_ratio(rest.get(..=row_len).unwrap_or_default(), side)
                <= worst_aspect_ratio(rest.get(..row_len).unwrap_or_default(), side)
        {
            row_len += 1;
        }

        let (row, later) = rest.split_at(row_len);
        let row_area: f64 = row.iter().sum();
        let thickness = if side > 0.0 { row_area / side } else { 0.0 };
        let mut offset = 0.0;
        for area in row {
            let length = if thickness > 0.0 { area / thickness } else { 0.0 };
            rects.push(if free.w >= free.h {
                Rect { x: free.x, y: free.y + offset, w: thickness, h: length }
            } else {
                Rect { x: free.x + offset, y: free.y, w: length, h: thickness }
            });
            offset += length;
        }

        if free.w >= free.h {
            free.x += thickness;
            free.w = (free.w - thickness).max(0.0);
        } else {
            free.y += thickness;
            free.h = (free.h - thickness).max(0.0);
        }
        rest = later;
    }

    let in_percent = |rect: Rect| Rect {
        x: rect.x / width * 100.0,
        y: rect.y * 100.0,
        w: rect.w / width * 100.0,
        h: rect.h * 100.0,
    };
    rects.into_iter().map(in_percent).collect()
}

/// Returns the worst aspect ratio in a row of rectangles along a side of this length.
fn worst_aspect_ratio(row: &[f64], side: f64) -> f64 {
    let sum: f64 = row.iter().sum();
    let (least, greatest) = row.iter().fold((f64::MAX, 0.0_f64), |(least, greatest), area| {
        (least.min(*area), greatest.max(*area))
    });
    if least <= 0.0 || sum <= 0.0 {
        return f64::MAX;
    }
    let (side_squared, sum_squared) = (side * side, sum * sum);
    (side_squared * greatest / sum_squared).max(sum_squared / (side_squared * least))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rectangles_fill_the_whole_and_are_as_large_as_their_weights() {
        for weights in [vec![6, 6, 4, 3, 2, 2, 1], vec![1], vec![1000, 1, 1, 1], vec![5; 40]] {
            let rects = squarified(&weights, 1.7);
            let total: u64 = weights.iter().sum();
            assert_eq!(rects.len(), weights.len());
            for (rect, weight) in rects.iter().zip(&weights) {
                let share = *weight as f64 / total as f64;
                assert!((rect.w * rect.h / 10_000.0 - share).abs() < 1e-9, "{rect:?}");
                let inside = rect.x >= -1e-9
                    && rect.x + rect.w <= 100.0 + 1e-9
                    && rect.y + rect.h <= 100.0 + 1e-9;
                assert!(inside, "{rect:?}");
            }
            for (at, one) in rects.iter().enumerate() {
                for other in rects.iter().skip(at + 1) {
                    let apart = one.x + one.w <= other.x + 1e-9
                        || other.x + other.w <= one.x + 1e-9
                        || one.y + one.h <= other.y + 1e-9
                        || other.y + other.h <= one.y + 1e-9;
                    assert!(apart, "{one:?} {other:?}");
                }
            }
        }
        assert_eq!(squarified(&[0, 0], 1.0).len(), 2);
    }
}
