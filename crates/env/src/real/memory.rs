//! Page size of the process's memory. This module never limits the amount of memory.

/// Turns off transparent huge pages for this process. It allocates and frees buffers of all sizes, and the first byte
/// that is used in a huge page costs two megabytes that must be cleared and stay resident.
pub fn use_small_pages() {
    super::system::disable_huge_pages();
}
