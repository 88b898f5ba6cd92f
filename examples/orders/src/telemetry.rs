//! Logs, and traces for an OpenTelemetry collector.
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::{SpanExporter, WithExportConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing::{Instrument, Level};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

/// Starts logging, and exports spans to `collector` if there is one. Shut the result down to send the last spans.
pub fn start(collector: Option<&str>) -> anyhow::Result<Option<SdkTracerProvider>> {
    let provider = collector.filter(|url| !url.is_empty()).map(exporting_to).transpose()?;
    let traces = provider.as_ref().map(|provider| {
        // The spans of fencelock have the level DEBUG.
        let targets = Targets::new().with_default(Level::INFO).with_target("lock_core::spans", Level::DEBUG);
        tracing_opentelemetry::layer().with_tracer(provider.tracer("order-service")).with_filter(targets)
    });
    let logs = tracing_subscriber::fmt::layer().with_filter(LevelFilter::INFO);
    tracing_subscriber::registry().with(logs).with(traces).init();
    Ok(provider)
}

fn exporting_to(collector: &str) -> anyhow::Result<SdkTracerProvider> {
    let exporter = SpanExporter::builder().with_tonic().with_endpoint(collector).build()?;
    let resource = Resource::builder().with_service_name("order-service").build();
    Ok(SdkTracerProvider::builder().with_resource(resource).with_batch_exporter(exporter).build())
}

/// Handles a request in its own span, which becomes the parent of the spans of its locks.
pub async fn trace_request(request: Request, next: Next) -> Response {
    let span = tracing::info_span!("request", otel.kind = "server", url.path = request.uri().path());
    next.run(request).instrument(span).await
}
