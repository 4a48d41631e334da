//! Makes S3 refuse to complete a multipart upload if the object exists. The library has no option for that.
//!
//! Source: "Conditional writes" in the user guide of Amazon S3.

use hyper::header::{HeaderValue, IF_NONE_MATCH};
use object_store::client::{
    ClientOptions, HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};

/// Wraps the library's connector, and the clients that it creates.
#[derive(Debug, Default)]
pub struct CreateOnly<T>(T);

impl HttpConnector for CreateOnly<ReqwestConnector> {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(CreateOnly(self.0.connect(options)?)))
    }
}

#[tonic::async_trait]
impl HttpService for CreateOnly<HttpClient> {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let query = request.uri().query().unwrap_or_default();
        if request.method() == "POST" && query.starts_with("uploadId=") {
            request.headers_mut().insert(IF_NONE_MATCH, HeaderValue::from_static("*"));
        }
        self.0.execute(request).await
    }
}
