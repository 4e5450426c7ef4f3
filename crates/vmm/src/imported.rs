//! The files of imported images, which the node provides.

use std::path::PathBuf;
use std::pin::Pin;

use compute::ImageRef;

use crate::image::Progress;
use crate::launch::{Host, LaunchError};

/// Gives the absolute path of an image's file, after fetching it from another node if need be; or why it cannot.
pub type ImageSource =
    Box<dyn Fn(ImageRef, Progress) -> Pin<Box<dyn Future<Output = Result<PathBuf, String>> + Send>> + Send + Sync>;

impl Host {
    pub(crate) async fn image_file(&self, image: &ImageRef, progress: Progress) -> Result<PathBuf, LaunchError> {
        let source = self.image_source.get().ok_or(LaunchError::NoImageSource)?;
        source(image.clone(), progress).await.map_err(LaunchError::ImportedImage)
    }
}
