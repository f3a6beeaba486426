package ringfence.testing;

import java.io.IOException;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolutionException;
import org.junit.jupiter.api.extension.ParameterResolver;
import ringfence.Ringfence;

/**
 * Gives JUnit 5 tests parameters of the types {@link TestServer} and {@link Ringfence}. Each test
 * has its own server, unless a constructor or a {@code BeforeAll} method asks for a shared one.
 */
public final class RingfenceExtension
    implements ParameterResolver, AfterEachCallback, AfterAllCallback {
  @Override
  public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
    Class<?> type = parameter.getParameter().getType();
    return type == TestServer.class || type == Ringfence.class;
  }

  @Override
  public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
    TestServer server = store(context).get(TestServer.class, TestServer.class);
    if (server == null) {
      try {
        server = new TestServer();
      } catch (IOException error) {
        throw new ParameterResolutionException(error.getMessage(), error);
      }
      store(context).put(TestServer.class, server);
    }
    return parameter.getParameter().getType() == TestServer.class ? server : server.client();
  }

  @Override
  public void afterEach(ExtensionContext context) throws IOException {
    TestServer server = store(context).remove(TestServer.class, TestServer.class);
    if (server != null) {
      server.close();
    }
  }

  @Override
  public void afterAll(ExtensionContext context) throws IOException {
    afterEach(context);
  }

  private static ExtensionContext.Store store(ExtensionContext context) {
    return context.getStore(ExtensionContext.Namespace.create(RingfenceExtension.class));
  }
}
